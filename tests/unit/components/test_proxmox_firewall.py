"""The dependency order of VM firewalls, which keeps nodes from being blocked."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from itertools import pairwise

import pulumi
import pytest

from tests import golden
from tests.unit.components.graph import build, prod

SETTINGS = prod(os=lambda keys: {**(keys or {}), "firewall": {"proxmox": True}})
NODE = "docker-infra-1"


@pytest.mark.parametrize("established", [False, True])
def test_a_node_is_allowed_before_its_vm_is_created_and_filtered_before_it_joins(established: bool) -> None:
    graph = build(SETTINGS, established=established)
    order = ("Claim", "FirewallPeer", "VmLegacy", "Firewall", "VmFirewall", "Member")
    for earlier, later in pairwise(order):
        assert f"{earlier} {NODE}" in graph.direct(f"{later} {NODE}")
    assert [card["firewall"] for card in graph[f"VmLegacy {NODE}"].inputs["networkDevices"]] == [True, True]


def test_adopted_machines_are_refused() -> None:
    adopted = SETTINGS.nodes[NODE].model_copy(update={"host_key": "ssh-ed25519 AAAA"})
    with golden.raises(pulumi.RunError, NODE):
        build(replace(SETTINGS, nodes={**SETTINGS.nodes, NODE: adopted}), established=True)


def test_the_vm_firewall_provider_is_imported_lazily() -> None:
    module = "proxmox_swarm.providers.nodes.vm_firewall"
    code = f"import sys, proxmox_swarm.components.program; sys.exit({module!r} in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True, timeout=120)
