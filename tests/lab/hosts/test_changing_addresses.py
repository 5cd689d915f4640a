"""Workers that are declared by name and get other addresses. One has SSH on another port."""

from __future__ import annotations

import json

import pytest

from tests.lab.support import IMAGE_BUILD_TIMEOUT, until

pytestmark = pytest.mark.scenario

MANAGER, FIRST, SECOND, THIRD = (f"192.168.4.{last}" for last in (101, 102, 103, 104))
WORKERS = ("ida", "otto")
IMAGE = "busybox:1.37.0"
NETWORK_FILE = "/usr/lib/systemd/network/05-lab.network"
#: Each task serves the id of its node.
SERVICE = (
    "docker network create -d overlay --attachable fleet && docker service create -qd --name who --mode global "
    "--constraint node.role==worker --network fleet --endpoint-mode dnsrr --stop-signal KILL -e NODE={{.Node.ID}} "
    f"{IMAGE} sh -c 'echo $NODE >/tmp/index.html; exec httpd -f -h /tmp'"
)


def declare(fleet, **otto):
    fleet.declare(
        nodes={
            "anton": fleet.entry("anton", by_name=True, role="manager"),
            "ida": fleet.entry("ida", by_name=True, labels={"robot": "ida"}),
            "otto": fleet.entry("otto", by_name=True, labels={"robot": "otto"}, **otto),
        },
        cluster={"undeclared": "remove"},
    )


def move_sshd(fleet, name, port):
    fleet.ssh(
        name, f"echo Port {port} >/etc/ssh/sshd_config.d/port.conf; systemctl daemon-reload; systemctl restart ssh"
    )
    fleet.changed[name] = {"port": port}
    fleet.wait(name)


def delayed(script):
    """Wrap a script that drops the SSH connection so that it runs after a delay."""
    return f"systemd-run --on-active=1 --timer-property=AccuracySec=100ms sh -c '{script}'"


def local_node_id(fleet, name):
    return fleet.ssh(name, "docker info -f {{.Swarm.NodeID}}").strip()


def assert_working(fleet, ids, addresses):
    """Assert that both workers keep their node ID and labels, and that their tasks reach each other."""

    def listed():
        found = fleet.nodes("anton")
        return {name: found[name]["Status"]["Addr"] for name in WORKERS if found[name]["Status"]["State"] == "ready"}

    def reached_from(name):
        each = "for ip in $(nslookup -type=a who. | sed -n 's/^Address: //p'); do wget -qO- -T2 $ip; done"
        script = f"docker exec -i $(docker ps -qlf name=who -f status=running) sh <<'X'\n{each}\nX"
        return set(fleet.ssh(name, script, check=False).split())

    until(lambda: listed() == addresses, 120, "the manager lists the workers at their addresses")
    nodes = fleet.nodes("anton")
    assert len(fleet.ssh("anton", "docker node ls -q").split()) == 3
    for name in WORKERS:
        assert (local_node_id(fleet, name), nodes[name]["ID"]) == (ids[name], ids[name])
        assert nodes[name]["Spec"]["Labels"]["robot"] == name
        assert fleet.ssh(name, "docker info -f {{.Swarm.NodeAddr}}").strip() == addresses[name]
        until(lambda name=name: reached_from(name) == set(ids.values()), 120, f"a task on {name} reaches both tasks")


def assert_no_changes(fleet):
    fleet.pulumi("up", "--yes", "--skip-preview", "--refresh", "--expect-no-changes")


def verdicts(fleet):
    status = json.loads(fleet.command("status", "--json", check=False).stdout)
    return {node["name"]: node["verdict"] for node in status["nodes"]}


@pytest.fixture(scope="module")
def ids(fleet):
    """The workers' node ids after the first `up`."""
    fleet.site.run("lab", "images", IMAGE, timeout=IMAGE_BUILD_TIMEOUT)
    fleet.add({"anton": MANAGER, "ida": FIRST, "otto": SECOND})
    move_sshd(fleet, "otto", 2222)
    declare(fleet, port=2222)
    fleet.command("up", "--yes")
    fleet.ssh("anton", SERVICE)
    return {name: local_node_id(fleet, name) for name in WORKERS}


def test_named_hosts_form_a_swarm(fleet, ids):
    assert_working(fleet, ids, {"ida": FIRST, "otto": SECOND})
    assert fleet.run("proxmox-swarm", "connect", "--stack", "robots", "otto", "--", "hostname").stdout == "otto\n"
    lines = json.loads(fleet.pulumi("stack", "output", "--json", "sshKnownHosts").stdout)
    assert f"[otto.lab]:2222 {fleet.hosts['otto']['hostKey']}" in lines


def test_a_worker_at_the_address_of_an_offline_worker_is_not_mistaken_for_it(fleet, ids):
    for name in WORKERS:
        fleet.hosts.stop(name)
    fleet.hosts.start("otto", address=FIRST)
    fleet.wait("otto")
    until(lambda: fleet.nodes("anton")["otto"]["Status"]["Addr"] == FIRST, 120, "otto is back")
    assert verdicts(fleet) == {"anton": "ok", "ida": "unreachable", "otto": "ok"}


def test_workers_that_swapped_addresses_work_without_an_up(fleet, ids):
    fleet.hosts.start("ida", address=SECOND)
    fleet.wait("ida")
    assert_working(fleet, ids, {"ida": SECOND, "otto": FIRST})
    assert_no_changes(fleet)


def test_up_repairs_a_worker_whose_address_changed_while_it_ran_and_whose_dns_record_is_stale(fleet, ids):
    fleet.ssh("ida", f"docker run -d --name own --stop-signal KILL {IMAGE} sleep infinity")
    started = fleet.ssh("ida", "docker inspect -f '{{.State.Running}} {{.State.StartedAt}}' own")
    renew = f"sed -i s/{SECOND}/{THIRD}/ {NETWORK_FILE}; networkctl reload; networkctl reconfigure eth0"
    fleet.ssh("ida", delayed(renew))
    fleet.changed["ida"] = {"address": THIRD}
    until(lambda: fleet.nodes("anton")["ida"]["Status"]["Addr"] == THIRD, 180, "the manager lists ida as ready again")
    assert fleet.ssh("ida", "docker info -f {{.Swarm.NodeAddr}}").strip() == SECOND
    assert verdicts(fleet) == {"anton": "ok", "ida": "drifted", "otto": "ok"}
    fleet.command("up", "--yes")
    assert_working(fleet, ids, {"ida": THIRD, "otto": FIRST})
    assert fleet.ssh("ida", "docker inspect -f '{{.State.Running}} {{.State.StartedAt}}' own") == started


def test_a_worker_that_starts_without_a_network_runs_its_own_containers(fleet, ids):
    fleet.ssh("otto", f"docker run -d --name own --restart always --stop-signal KILL {IMAGE} sleep infinity")
    offline = "ip address flush dev eth0; systemctl restart docker; docker ps -qf name=own >/root/running"
    fleet.ssh("otto", delayed(f"{offline}; networkctl reconfigure eth0; touch /root/done"))
    until(lambda: fleet.ssh("otto", "ls /root/done", check=False), 180, "otto has its network again")
    assert fleet.ssh("otto", "cat /root/running")
    assert "dev lo" not in fleet.ssh("otto", "ip route")
    fleet.pulumi("up", "--yes", "--skip-preview", "--refresh")
    assert_working(fleet, ids, {"ida": THIRD, "otto": FIRST})


def test_changing_the_ssh_port_replaces_nothing_under_plain_pulumi(fleet, ids):
    move_sshd(fleet, "otto", 2200)
    declare(fleet, port=2200)
    fleet.pulumi("up", "--yes", "--skip-preview")
    resources = json.loads(fleet.pulumi("stack", "export").stdout)["deployment"]["resources"]
    recorded = [one["outputs"] for one in resources if one.get("outputs", {}).get("node") == "otto"]
    assert {outputs["ssh_port"] for outputs in recorded} == {"2200"}
    assert local_node_id(fleet, "otto") == ids["otto"]
    assert_no_changes(fleet)
