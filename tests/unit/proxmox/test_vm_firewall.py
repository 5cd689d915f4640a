"""VM firewalls, configured by the client on the lab's schema-checked Proxmox VE API."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from proxmoxer import ProxmoxAPI

from proxmox_swarm.host.features import firewall_rules as on_node
from proxmox_swarm.lab.pve.core import Pve
from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.proxmox.api import client
from proxmox_swarm.proxmox.firewall import Firewalls
from proxmox_swarm.proxmox.firewall_rules import MANAGED_NAME, rules
from tests.unit.lab.pve.support import SECRET, TOKEN_ID, Api, Cluster

ONE, TWO, NEW = "192.168.4.30", "192.168.4.31", "192.168.4.32"
OPEN = {"ping": ["0.0.0.0/0", "::/0"], "22/tcp": ["192.168.2.0/24"], "53/udp": ["fd00::/8"]}
RULES = rules(OPEN, data_path_port=4789, shared_address=True, files=True)
Run = Callable[[Callable[[Pve], None]], None]


def firewalls() -> Firewalls:
    return Firewalls(["https://127.0.0.1"], "swarm-lab")


def admitted(pve: Pve, vm_id: int) -> set[str]:
    return set(pve.state.firewalls[str(vm_id)]["ipsets"][MANAGED_NAME])


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs a test beside two VMs with firewalls, and the owner of a data disk, which has none."""

    async def scenario(api: Api, test: Callable[[Pve], None]) -> None:
        user, _, name = TOKEN_ID.partition("!")
        connection = ProxmoxAPI("127.0.0.1", user=user, token_name=name, token_value=SECRET)
        connection._store["base_url"] = f"{api._base}/api2/json"  # it has no TLS
        monkeypatch.setattr(client, "log_in", lambda *_: connection)
        await api.task("POST", "nodes/pve01/qemu", vmid=4600, tags="swarm-lab")
        for vm_id, host, address in ((4100, "pve01", ONE), (4101, "pve02", TWO)):
            await api.task("POST", f"nodes/{host}/qemu", vmid=vm_id, tags="swarm-lab", ipconfig0=f"ip={address}/24")
            await asyncio.to_thread((await asyncio.to_thread(firewalls)).put, vm_id, RULES, [ONE, TWO])
        await asyncio.to_thread(test, api.pve)

    return lambda test: Cluster(tmp_path).run(lambda api: scenario(api, test))


@pytest.mark.parametrize("more", [False, True])
def test_the_vm_firewall_rules_match_the_node_firewall_rules(more: bool) -> None:
    keys: dict[str, Any] = {"data_path_port": 4790, "shared_address": more, "files": more, "transfers": more}
    text = (
        "".join(on_node.rules(OPEN, [], **keys).values()).replace("--icmpv6", "--icmp").replace("icmpv6", "ipv6-icmp")
    )
    node_rules = {
        line for line in text.splitlines() if line.startswith(f"-A {on_node.CHAIN}-") and line.endswith("RETURN")
    }
    lines = set()
    for rule in (rule for rule in rules(OPEN, **keys) if "source" in rule):
        chain = on_node.NODES if rule["source"].startswith("+") else f"{on_node.OPEN} -s {rule['source']}"
        match = "".join(f" --{key} {rule[key]}" for key in ("dport", "icmp-type") if key in rule)
        lines.add(f"-A {chain} -p {rule['proto']}{match} -j RETURN")
    assert lines == node_rules


@pytest.mark.parametrize(
    "change",
    [
        lambda file: file["options"].update(enable=0),
        lambda file: file["rules"].pop(),
        lambda file: file["rules"][0].update(enable=0),
        lambda file: file["rules"].append({**file["rules"][0], "source": "10.0.0.0/8"}),
        lambda file: file["ipsets"].clear(),
        lambda file: file["ipsets"][MANAGED_NAME].append("10.0.0.0/8"),
    ],
)
def test_a_manual_change_is_detected_and_reverted(run: Run, change: Callable[[Any], object]) -> None:
    def test(pve: Pve) -> None:
        change(pve.state.firewalls["4100"])
        assert not firewalls().in_force(4100, RULES, [ONE, TWO])
        firewalls().put(4100, RULES, [ONE, TWO])
        assert firewalls().in_force(4100, RULES, [ONE, TWO])
        assert len(pve.state.firewalls["4100"]["rules"]) == len(RULES) and admitted(pve, 4100) == {ONE, TWO}

    run(test)


def test_a_new_node_is_admitted_even_by_vms_on_an_offline_host(run: Run) -> None:
    def test(pve: Pve) -> None:
        pve.faults.add(Fault("host-down", host="pve02"))
        firewalls().admit([NEW])
        assert admitted(pve, 4100) == admitted(pve, 4101) == {ONE, TWO, NEW}
        assert set(pve.state.firewalls) == {"4100", "4101"}

    run(test)


def test_a_leaving_node_is_admitted_until_its_vm_is_deleted(run: Run) -> None:
    def test(pve: Pve) -> None:
        firewalls().put(4100, RULES, [ONE])
        firewalls().remove_addresses([TWO])
        assert admitted(pve, 4100) == {ONE, TWO} and firewalls().in_force(4100, RULES, [ONE])
        del pve.state.vms[4101]
        firewalls().remove_addresses([TWO])
        assert admitted(pve, 4100) == {ONE}

    run(test)


def test_removing_the_firewall_keeps_only_unmanaged_rules(run: Run) -> None:
    def test(pve: Pve) -> None:
        unmanaged = {"type": "out", "action": "DROP", "enable": 1, "dest": "10.0.0.0/8"}
        pve.state.firewalls["4100"]["rules"].insert(3, unmanaged)
        assert firewalls().in_force(4100, RULES, [ONE, TWO])
        for vm_id in (4100, 4101, 4101, 4999):
            firewalls().remove(vm_id)
        assert pve.state.firewalls == {"4100": {"options": {}, "rules": [unmanaged], "ipsets": {}}}

    run(test)
