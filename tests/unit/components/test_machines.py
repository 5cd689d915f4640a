"""A new kind of machine is one class: the cluster and its nodes need no branch for it."""

from __future__ import annotations

import pytest

from proxmox_swarm.components import manager_quorum
from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.nodes import cluster_nodes
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from tests.unit.components.graph import prod, run

SETTINGS = prod(os=lambda keys: {**(keys or {}), "firewall": {"proxmox": True}})
VM_KINDS = {"proxmoxve", "File", "FirstBoot", "VirtualMachine", "Claim", "FileLegacy", "VmLegacy", "VmFirewall"}


class SshHost(Machine):
    def attach(self, context):
        self.host_key, self.parent = f"key of {self.node.name}", context.parent

    def declare(self, after, first=()):
        self.id = self.node.name


def graph_of(settings=SETTINGS, **options):
    return run(lambda: SwarmCluster("prod", settings, endpoint="https://pve01:8006/", **options))


def use_hosts(monkeypatch, names):
    def choose(settings, node):
        return (SshHost if node.name in names else machine_for)(settings, node)

    for module in (cluster_nodes, manager_quorum):
        monkeypatch.setattr(module, "machine_for", choose)


@pytest.mark.parametrize("established", [False, True])
def test_a_swarm_of_ssh_hosts_has_no_proxmox_resources(monkeypatch, established):
    use_hosts(monkeypatch, SETTINGS.nodes)
    graph = graph_of(established=established)
    assert not VM_KINDS & {resource.kind for resource in graph.resources.values()}
    for name in SETTINGS.nodes:
        member = graph[f"Member {name}"]
        assert (member.inputs["host_key"], member.inputs.get("proxmox")) == (f"key of {name}", None)
        assert f"HostState {name}" in graph.direct(f"Member {name}")
        assert not graph[f"Firewall {name}"].request.deletedWith, "the host outlives its node"


def test_an_ssh_host_is_part_of_the_rolling_order_with_vms(monkeypatch):
    first, second = (node.name for node in SETTINGS.managers[:2])
    use_hosts(monkeypatch, {first})
    graph = graph_of(established=True)
    assert not {f"{kind} {first}" for kind in VM_KINDS} & graph.resources.keys()
    assert f"Member {first}" in graph.direct(f"VmLegacy {second}")


def test_the_former_argument_names_have_the_same_effect():
    names = [node.name for node in SETTINGS.workers]

    def effect(**options):
        found = []
        graph = run(lambda: found.append(SwarmCluster("prod", prod(), endpoint="", established=True, **options)))
        return {key: graph.direct(key) for key in graph.resources}, found[0].datastores

    last = {"datastores": {names[0]: "former"}}
    new = effect(existing_nodes=names[1:], update_first=names[-1:], excluded_nodes=names[:1], **last)
    assert new == effect(there=names[1:], first=names[-1:], left=names[:1], **last)
    assert new[1][names[0]] == "former"
    assert new[0] != effect(**last)[0]
