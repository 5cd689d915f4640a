"""The program derives port and subnet handovers from the state and the declared stacks."""

from __future__ import annotations

from types import SimpleNamespace

from proxmox_swarm.components.docker_stacks import handover
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.plan.handover import with_handovers
from proxmox_swarm.plan.model import Impact
from proxmox_swarm.plan.nodes import Step
from proxmox_swarm.plan.services import of_services
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.providers.workloads.service import ServiceProvider
from proxmox_swarm.state import State
from proxmox_swarm.state.urn import DYNAMIC
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.services.service_spec import spec_of

IN_STACK = "urn:pulumi:p::swarm::swarm:index:Workloads$swarm:index:Stack$"
PORT = {"ports": {"80/tcp": {"published": 8080.0}}}
SUBNET = {"subnet": "10.7.0.0/24"}
ON_BACK = {"networks": {"back": {}}}


def service(name, fields, parent=IN_STACK):
    return {f"{parent}{DYNAMIC}Service::{name}": {"outputs": {"name": name, **fields}}}


def network(name, body):
    outputs = {"network_name": name, "network_id": f"id-{name}", **network_spec.network_fields(body)}
    return {f"{IN_STACK}{DYNAMIC}Network::{name}": {"outputs": outputs}}


def find(state, services=(), networks=(), overlays=()):
    spec = StackSpec(
        "s",
        services={name: spec_of(fields) for name, fields in dict(services).items()},
        networks={
            name: network_spec.request_body(name, network_spec.network_fields(b)) for name, b in dict(networks).items()
        },
    )
    settings = SimpleNamespace(stacks_in_order=["s"], overlays={name: SimpleNamespace(plain=dict) for name in overlays})
    return handover.find(
        settings, SimpleNamespace(specs={"s": spec}, nodes=[]), State.from_invoke({"outputs": state}), None
    )


def test_only_services_of_the_settings_are_taken_over():
    declared = {"s_front": {"ports": {"80/tcp": {"published": 8080}}}}
    assert find(service("t_web", PORT), declared).successors == {"t_web": ["s_front"]}
    assert not find(service("t_web", PORT, "urn:pulumi:p::swarm::swarm:index:Stack$"), declared).services


def test_a_renamed_network_takes_an_overlapping_subnet():
    state = network("back", SUBNET) | network("other", {"subnet": "10.8.0.0/24"}) | service("s_db", ON_BACK)
    found = find(state, networks={"rear": {"subnet": "10.7.0.0/16"}})
    assert found.networks == {"rear": {"back": {"id": "id-back", "services": ["s_db"]}}}


def test_a_network_that_stays_is_not_taken_over():
    state = network("back", SUBNET)
    assert not find(state, networks={"back": SUBNET, "rear": SUBNET}).stopping
    assert not find(state, {"s_db": ON_BACK}, {"rear": SUBNET}).stopping, "it is external now"


def test_networks_swap_their_subnets():
    other = {"subnet": "10.8.0.0/24"}
    found = find(network("a", SUBNET) | network("b", other), networks={"a": other, "b": SUBNET})
    assert {name: [*olds] for name, olds in found.networks.items()} == {"a": ["b"], "b": ["a"]}


def test_a_changed_network_is_checked_and_one_that_becomes_an_overlay_keeps_its_resource():
    state = network("back", {})
    assert [*find(state, networks={"back": {"internal": True}}).stopping] == ["back"]
    moved = find(state, overlays=["back"])
    assert (moved.moved, moved.stopping) == ({"back": next(iter(state))}, {})


def test_a_handover_is_refused_in_a_targeted_run_and_its_input_causes_no_diff(monkeypatch):
    olds = {"name": "s_front", "network_ids": []}
    news = {**olds, "predecessors": {"removed": {"t_web": "port"}}}
    monkeypatch.setattr(provider_run.current.declared, "managers", None)
    (failure,) = ServiceProvider().check({}, news).failures
    assert "t_web" in failure.reason
    assert NetworkProvider().check({}, {"network_name": "rear", "predecessors": {"back": {}}}).failures
    provider_run.current.declared.managers = {"a": "10.0.0.1"}
    assert not ServiceProvider().check({}, news).failures
    assert "predecessors" not in ServiceProvider().watching(olds, news)


def test_the_plan_names_the_successor_and_the_services_that_stop():
    steps = [
        Step(
            "create",
            f"{DYNAMIC}Network",
            "rear",
            {},
            {"predecessors": {"back": {"services": ["s_db"]}}},
            (),
        ),
        Step("update", f"{DYNAMIC}Service", "s_db", ON_BACK, {"networks": {"rear": {}}}, ("networks",)),
        Step(
            "create",
            f"{DYNAMIC}Service",
            "s_front",
            {},
            {"predecessors": {"removed": {"s_web": "port"}}},
            (),
        ),
        Step("delete", f"{DYNAMIC}Service", "s_web", {}, {}, ()),
    ]
    changes = {change.names[0]: change for change in with_handovers(of_services(steps), steps)}
    assert changes["s_db"].impact == Impact.DOWN
    assert "s_front" in changes["s_web"].words


def test_a_service_waits_for_a_replaced_network_that_it_leaves():
    state = network("back", {}) | network("other", {}) | service("s_db", {"networks": {"back": {}, "other": {}}})
    found = find(state, {"s_db": {}, "s_web": {}}, {"back": {"internal": True}, "other": {}})
    found.made.update(back="the new back", other="the same other")
    assert found.before("s_db") == ["the new back"]
    assert found.before("s_web") == []


def test_a_service_waits_for_the_network_that_takes_over_its_subnet():
    found = find(network("back", SUBNET) | service("s_db", ON_BACK), {"s_db": {}}, {"rear": SUBNET})
    found.made.update(rear="rear")
    assert found.before("s_db") == ["rear"]
