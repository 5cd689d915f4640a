"""The preview's checks with labels that rules provide, and with nodes whose size the settings do not give."""

from __future__ import annotations

from dataclasses import replace

from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.compose.capacity import objections, schedulable_nodes, start_first, totals
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests.unit.components.graph import prod
from tests.unit.settings.test_existing_hosts import only_hosts

GIB = 1 << 30
RULES = {"HAS_DB_DATA": {"fact": "data", "path": "/srv/db"}}
VMS = declared_nodes(prod(pools=lambda pools: {**pools, "default": {**pools.get("default", {}), "labelRules": RULES}}))
(HOST,) = declared_nodes(only_hosts())


def service(*constraints, memory=0):
    task = {"Placement": {"Constraints": list(constraints)}, "Resources": {"Reservations": {"MemoryBytes": memory}}}
    return {"db": ServiceSpec({"Name": "db", "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": task})}


def test_a_constraint_on_a_rules_label_is_never_refused_but_a_misspelled_one_is():
    without_data = [node.with_findings({"HAS_DB_DATA": "false"}, None) for node in VMS]
    for nodes in (VMS, without_data):
        assert objections(service("node.labels.HAS_DB_DATA == true"), nodes) == []
    (objection,) = refusals_in(objections(service("node.labels.HAS_DB_DAT == true"), VMS))
    assert "HAS_DB_DATA" in objection


def test_warnings_use_the_values_that_were_read():
    values = [{"HAS_DB_DATA": "true"}, {"HAS_DB_DATA": "false"}, {}]
    nodes = [node.with_findings(labels, None).with_last_labels() for node, labels in zip(VMS, values, strict=False)]
    assert schedulable_nodes(service("node.labels.HAS_DB_DATA == true")["db"], nodes) == [nodes[0], nodes[2]]


def test_a_node_of_unknown_size_causes_no_refusal_and_is_omitted_from_totals():
    assert objections(service(memory=8192 * GIB), [HOST]) == []
    assert [part["total"] for part in totals({}, [HOST]).values()] == [0, 0]


def test_a_reported_size_is_exact_for_reservations_and_rounded_in_totals():
    def host(memory):
        return [HOST.with_findings({}, {"hostname": "pi", "cpu": 4.0, "memory": float(memory)})]

    size = 3884096 * 1024
    assert objections(service(memory=size), host(size)) == []
    assert refusals_in(objections(service(memory=size + 1), host(size)))
    assert totals({}, host(size)) == totals({}, host(size + 8192))
    assert [part["total"] for part in totals({}, host(size)).values()] == [4, 3.6875]


def test_a_start_first_update_is_not_blocked_by_a_node_that_its_label_excludes():
    large, small = (
        replace(VMS[0], name=name, memory=memory, ruled={"RAM_GE16": value})
        for name, memory, value in (("large", 16, "true"), ("small", 8, "false"))
    )
    spec = ServiceSpec({**service("node.labels.RAM_GE16 == true", memory=6 * GIB)["db"].raw, "Mode": {"Global": {}}})
    assert start_first.blocked(spec, spec, [large, small]) == []
    assert start_first.blocked(spec, spec, [large, replace(small, ruled={"RAM_GE16": "true"})])
