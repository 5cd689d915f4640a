"""The node firewall, tested with real connections from inside and outside the swarm."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from proxmox_swarm.lab.paths import Paths
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import applied_steps, until

pytestmark = pytest.mark.long

MANAGER, WORKER = NODES = ("docker-app-1", "docker-infra-1")
NEW = "docker-infra-2"
#: Two of the lab's own addresses on the nodes' network: neither is a node.
GATEWAY, NEIGHBOUR = "192.168.4.1", "192.168.4.5"
#: Published ports that are open to all sources, one source and none; and the port of a host-network container.
ALL, ONE, NONE, HOST_NETWORK = 8080, 8081, 8082, 80
PAGE = {
    "services": {
        f"page{port}": {
            "image": "nginx:1.30.7-alpine",
            "ports": [{"target": 80, "published": port, "mode": "host"}],
            "deploy": {"mode": "global", "endpoint_mode": "dnsrr"},
        }
        for port in (ALL, ONE, NONE)
    }
}
FIREWALL = {"allow": [{"ports": [ALL]}, {"ports": [ONE], "from": [GATEWAY]}]}
FIREWALLS = {f"Firewall {name}" for name in NODES}
RUNNING = "systemctl show --property=MainPID docker; docker ps --quiet --no-trunc | sort"


@pytest.fixture(scope="module", autouse=True)
def page(swarm: Project) -> None:
    (swarm.project / "page.json").write_text(json.dumps(PAGE))


def open_ports(swarm: Project, source: str, name: str = WORKER) -> set[int]:
    """Return the ports of a node that respond to ``source``. Each blocked port takes a second."""
    words = ("--silent", "--fail", "--output", "/dev/null", "--max-time", "1", "--interface", source)
    urls = {port: f"http://{ADDRESS[name]}:{port}/" for port in (ALL, ONE, NONE, HOST_NETWORK)}
    return {port for port, url in urls.items() if swarm.exec("curl", *words, url, check=False).returncode == 0}


def gateway_connects(swarm: Project, name: str) -> bool:
    """Whether the gateway can open a TCP connection to a port of the swarm."""
    connect = f"timeout 2 bash -c '</dev/tcp/{ADDRESS[name]}/7946'"
    return swarm.exec("bash", "-c", connect, check=False).returncode == 0


def connects(swarm: Project, source: str, to: str, port: int) -> bool:
    """Whether a node can open a TCP connection to another."""
    script = f"timeout 2 bash -c '</dev/tcp/{ADDRESS[to]}/{port}' && echo yes || true"
    return swarm.ssh(ADDRESS[source], script) == "yes\n"


def settings(firewall: dict[str, Any] | None, **others: Any) -> dict[str, Any]:
    return {"stacks": {"page": {"file": "page.json"}}, "os": {"firewall": firewall}, **others}


def test_only_the_declared_ports_are_open(swarm: Project) -> None:
    swarm.declare(**settings(None))
    swarm.make("up")
    swarm.ssh(ADDRESS[WORKER], "docker run --detach --network host nginx:1.30.7-alpine")
    until(lambda: open_ports(swarm, NEIGHBOUR) == {ALL, ONE, NONE, HOST_NETWORK}, 20, "all ports are open")
    running = swarm.ssh(ADDRESS[WORKER], RUNNING)

    swarm.declare(**settings(FIREWALL))
    shown, _ = swarm.preview()
    assert re.search(f"page_page{NONE} .*{NONE}/tcp.*firewall", shown)
    assert applied_steps(swarm.up().stdout) == dict.fromkeys(FIREWALLS, "create")
    assert (open_ports(swarm, GATEWAY), open_ports(swarm, NEIGHBOUR)) == ({ALL, ONE}, {ALL})
    assert swarm.ssh(ADDRESS[WORKER], RUNNING) == running, "no engine and no container is restarted"
    assert swarm.steps() == {}

    assert not gateway_connects(swarm, WORKER), "only nodes reach the swarm's ports"
    assert connects(swarm, MANAGER, WORKER, 7946) and connects(swarm, WORKER, MANAGER, 2377)
    assert not connects(swarm, MANAGER, WORKER, NONE)
    outbound_request = "docker exec $(docker ps --quiet | head -n 1) wget -q -O - http://192.168.2.20:5000/v2/"
    assert swarm.ssh(ADDRESS[WORKER], outbound_request).strip() == "{}", "containers can connect out"


def test_the_firewall_survives_a_reboot_and_an_engine_restart(swarm: Project) -> None:
    swarm.ssh(ADDRESS[WORKER], "systemctl restart docker")
    until(lambda: ALL in open_ports(swarm, NEIGHBOUR), 60, "a page")
    assert open_ports(swarm, NEIGHBOUR) == {ALL}
    swarm.faults.crash(VM_ID[WORKER])
    swarm.power_on(VM_ID[WORKER])
    until(lambda: ALL in open_ports(swarm, NEIGHBOUR), 90, "a page after the reboot")
    assert open_ports(swarm, NEIGHBOUR) == {ALL}


def test_a_manual_change_to_the_rules_is_reverted(swarm: Project) -> None:
    swarm.ssh(ADDRESS[WORKER], "iptables -t mangle -F PROXMOX-SWARM-OPEN")
    assert open_ports(swarm, NEIGHBOUR) >= {ALL, NONE}
    swarm.refresh()
    assert applied_steps(swarm.up().stdout) == {f"Firewall {WORKER}": "update"}
    assert open_ports(swarm, NEIGHBOUR) == {ALL}


def test_rules_that_block_the_operators_ssh_login_are_rolled_back(swarm: Project) -> None:
    swarm.declare(**settings({"ssh": ["192.168.77.0/24"]}))
    refused = swarm.refused()
    assert "the new rules block SSH logins" in refused and "os.firewall.ssh" in refused
    assert open_ports(swarm, NEIGHBOUR) == {ALL}, "the previous rules are restored"


def test_a_node_joins_and_leaves(swarm: Project) -> None:
    swarm.names.append(NEW)
    swarm.declare(**settings(FIREWALL))
    swarm.make("up")
    assert [row[:2] for row in swarm.summary()] == [(name, "Ready") for name in (*NODES, NEW)]
    assert connects(swarm, NEW, WORKER, 7946)
    until(
        lambda: open_ports(swarm, NEIGHBOUR, NEW) == {ALL},
        30,
        "the node's web task runs, and the declared ports are open",
    )
    swarm.names.remove(NEW)
    swarm.declare(**settings(FIREWALL))
    swarm.up()
    assert [row[0] for row in swarm.summary()] == [*NODES] and swarm.steps() == {}

    guests = "/proc/net/xt_recent/proxmox-swarm"
    assert f"src={ADDRESS[NEW]} " in swarm.ssh(ADDRESS[MANAGER], f"cat {guests}"), "allowed only until the node left"
    assert not gateway_connects(swarm, MANAGER)
    swarm.ssh(ADDRESS[MANAGER], f"echo +{GATEWAY} > {guests}")
    assert gateway_connects(swarm, MANAGER), "a listed address is treated as a node"


def test_removing_the_setting_removes_all_rules_and_files(swarm: Project) -> None:
    swarm.declare(**settings(None))
    assert applied_steps(swarm.up().stdout) == dict.fromkeys(FIREWALLS, "delete")
    assert NONE in open_ports(swarm, NEIGHBOUR)
    rules, files = (
        "iptables-save; ip6tables-save",
        "find /etc /run /usr/local -name '*proxmox-swarm-firewall*' ! -name 'invocation:*'",
    )
    for name in NODES:
        assert "PROXMOX-SWARM" not in swarm.ssh(ADDRESS[name], rules)
        assert swarm.ssh(ADDRESS[name], files) == ""
    assert swarm.steps() == {}


# -- The Proxmox VE firewall: the lab stores these rules but does not enforce them --

BOTH = {**FIREWALL, "proxmox": True}
REBUILT = {WORKER: {"generation": 2}}


def proxmox_firewall(swarm: Project, name: str, part: str) -> Any:
    return json.loads(swarm.api("GET", f"nodes/pve01/qemu/{VM_ID[name]}/firewall/{part}"))["data"]


def admitted(swarm: Project, name: str) -> set[str]:
    """Return the nodes that a VM's firewall allows."""
    found = {entry["cidr"] for entry in proxmox_firewall(swarm, name, "ipset/proxmox-swarm")}
    return {node for node, address in ADDRESS.items() if address in found}


def nic_firewall_flags(swarm: Project, name: str) -> set[bool]:
    """Return the set of firewall flags of a VM's network interfaces."""
    return {"firewall=1" in value for key, value in swarm.configuration(VM_ID[name]).items() if key.startswith("net")}


def has_proxmox_firewall(swarm: Project, name: str) -> bool:
    rules = {
        (rule.get("source"), rule.get("dport")) for rule in proxmox_firewall(swarm, name, "rules") if rule["enable"]
    }
    return (
        rules >= {(f"{GATEWAY}/32", str(ONE)), ("+guest/proxmox-swarm", "2377")}
        and proxmox_firewall(swarm, name, "options")["enable"] == 1
        and nic_firewall_flags(swarm, name) == {True}
        and admitted(swarm, name) == set(swarm.names)
    )


def test_running_vms_get_the_same_rules_in_the_proxmox_firewall(swarm: Project) -> None:
    running = swarm.ssh(ADDRESS[WORKER], "systemctl show --property=MainPID docker")
    swarm.declare(**settings(BOTH))
    plan = swarm.run("proxmox-swarm", "plan", check=False)
    assert "its VM in Proxmox VE" in " ".join(plan.stdout.split()), plan.stdout + plan.stderr
    swarm.make("up")
    assert all(has_proxmox_firewall(swarm, name) for name in NODES)
    assert swarm.ssh(ADDRESS[WORKER], "systemctl show --property=MainPID docker") == running
    assert "no change" in swarm.make("up").stdout


def test_proxmox_firewall_rules_are_updated_after_a_join_a_rebuild_and_a_removal(swarm: Project) -> None:
    swarm.names.append(NEW)
    swarm.declare(**settings(BOTH))
    swarm.make("up", f"EXCLUDE={WORKER}")
    assert all(has_proxmox_firewall(swarm, name) for name in swarm.names), "the excluded node also allows the new node"
    creation_meta = swarm.configuration(VM_ID[WORKER])["meta"]
    swarm.api("PUT", f"nodes/pve01/qemu/{VM_ID[MANAGER]}/firewall/options?enable=0")
    swarm.names.remove(NEW)
    swarm.declare(**settings(BOTH, nodes=REBUILT))
    swarm.make("up")
    assert swarm.configuration(VM_ID[WORKER])["meta"] != creation_meta
    assert all(has_proxmox_firewall(swarm, name) for name in NODES) and proxmox_firewall(swarm, NEW, "rules") == []
    requests = [json.loads(line) for line in Paths(swarm.folder).record.read_text().splitlines()]
    deleted = [r["path"].rstrip("/").rpartition("/")[2] for r in requests if r.get("method") == "DELETE"]
    assert str(VM_ID[NEW]) not in deleted[deleted.index(ADDRESS[NEW]) :], "allowed only until its VM was deleted"
    assert "no change" in swarm.make("up").stdout


def test_removing_the_proxmox_setting_removes_the_proxmox_firewall_rules(swarm: Project) -> None:
    creation_meta = swarm.configuration(VM_ID[WORKER])["meta"]
    swarm.declare(**settings(FIREWALL, nodes=REBUILT))
    swarm.make("up")
    for name in NODES:
        assert proxmox_firewall(swarm, name, "rules") == proxmox_firewall(swarm, name, "ipset") == []
        assert set(proxmox_firewall(swarm, name, "options")) == {"digest"} and nic_firewall_flags(swarm, name) == {
            False
        }
    assert swarm.configuration(VM_ID[WORKER])["meta"] == creation_meta
    assert "no change" in swarm.make("up").stdout
