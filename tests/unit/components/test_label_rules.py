"""Label rules in the program of a stack of VMs."""

from __future__ import annotations

from proxmox_swarm.components.swarm_cluster import SwarmCluster
from tests.unit.components.graph import prod, run

RULES = {"CPU_COUNT": {"fact": "cpus"}}


def test_only_a_vm_with_rules_gets_new_inputs():
    name = "docker-app-1"
    settings = prod(nodes=lambda nodes: {**nodes, name: {**nodes[name], "labelRules": RULES}})
    read = {name: {"CPU_COUNT": "4"}}
    graph = run(lambda: SwarmCluster("prod", settings, endpoint="", established=True, fact_labels=read))
    members = {member.name: member.inputs for member in graph.of("Member")}
    ruled = members.pop(name)
    assert (ruled["label_rules"], ruled["labels"]) == (RULES, {**settings.nodes[name].labels, **read[name]})
    assert not {"label_rules", "describe", "description"} & {key for inputs in members.values() for key in inputs}
