"""A cluster with a parent, among the resources of a user's program."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from types import SimpleNamespace

from proxmox_swarm.runner import state_updates
from proxmox_swarm.runner.scope.exclusions import options_for
from proxmox_swarm.state import Kind, Resource, State, Urn
from proxmox_swarm.state.deploy_scope import DeployScope
from tests.unit.components.graph import prod
from tests.upgrade.compare import recorded

PARENT = "my:own:Site"
TOP = Urn.of("lab", "swarm", PARENT, name="site")


def with_parent() -> State:
    """Return the state of a release, as if its cluster had a parent."""
    text = json.dumps(recorded("state.json.gz")["deployment"])
    state = State(json.loads(re.sub(r"::(swarm:index:(?:SwarmCluster|Workloads))", rf"::{PARENT}$\1", text)))
    root, *_ = (r.urn for r in state.resources if r.type == Kind.ROOT)
    for resource in state.resources:
        if resource.type in (Kind.SWARM_CLUSTER, Kind.WORKLOADS):
            resource.record["parent"] = TOP
    state.deployment["resources"].insert(1, {"urn": TOP, "type": PARENT, "parent": root})
    return state


def test_an_exclusion_matches_the_resources_of_the_node():
    # Pulumi's globs: ** is any text, and the rest is literal (pkg/resource/deploy/deployment.go, UrnTargets).
    pattern = ".*".join(map(re.escape, options_for(["docker-app-2"])[1].split("**")))
    matched = {r.type for r in with_parent().resources if re.fullmatch(pattern, r.urn)}
    assert {Kind.VM, Kind.CLAIM, Kind.HOST_STATE, Kind.MEMBER} <= matched


def test_a_vm_component_below_the_parent_is_not_a_node():
    own = TOP.child(Kind.VIRTUAL_MACHINE, "own")
    assert Resource({"urn": own.child(Kind.VM, "own"), "parent": own}).node is None
    assert with_parent().vms["docker-app-2"].node == "docker-app-2"


def scope_of(state: State, stack: str) -> DeployScope:
    parts = ("services", "networks", "secrets", "configs", "builds")
    parts += ("external_secrets", "external_networks", "external_configs", "service_specs")
    spec = SimpleNamespace(name=stack, **{part: {} for part in parts})
    return DeployScope.of(replace(prod(), registries={}), {stack: spec}, state)


def test_deploy_registers_what_the_users_resources_depend_on_and_nothing_twice():
    """Pulumi copies the unregistered dependencies of a registered resource, and then takes one for a duplicate."""
    state = with_parent()
    assert not scope_of(state, "edge").has_other_resources
    everything = [r.urn for r in state.resources if r.custom and r.urn.types[0] == PARENT]
    state.deployment["resources"].append({"urn": TOP.child("my:own:Dns", "dns"), "dependencies": everything})
    scope, records, seen = scope_of(state, "edge"), {r.urn: r for r in state.resources}, set()

    def copy(urn):
        if urn in records and urn not in seen:
            seen.add(urn)
            for other in (records[urn].parent, *records[urn].dependencies):
                copy(other)

    workloads = {one.urn for one in scope.needed if Kind.WORKLOADS in Urn(one.urn).types}
    first, then = ([one.urn for one in scope.needed if (one.urn in workloads) == late] for late in (False, True))
    for urn in (*first, state.named(Kind.WORKLOADS)["workloads"].urn, *then, *(one.urn for one in scope.dependents)):
        assert urn not in seen
        copy(urn)
    assert scope.has_other_resources
    assert {urn for urn in everything if records[urn].is_dynamic} <= {*seen, *scope.targets}
    assert {vm.urn for vm in state.named(Kind.VIRTUAL_MACHINE).values()} <= {*first}


def test_deploy_registers_no_resource_of_the_users_program():
    state = with_parent()
    (cluster,), service = state.named(Kind.SWARM_CLUSTER).values(), next(iter(state.services.values()))
    database, stack = Urn.of("lab", "swarm", "my:own:Db", name="db"), cluster.urn.child(Kind.STACK, "own")
    own = [
        {"urn": database, "custom": True},
        {"urn": stack, "parent": cluster.urn},
        {"urn": stack.child(Kind.SERVICE, "own_a"), "parent": stack, "custom": True, "dependencies": [service.urn]},
    ]
    state.deployment["resources"] += own
    service.record["dependencies"].append(database)
    scope = scope_of(state, service.parent.name)
    kept = {one.urn for one in (*scope.needed, *scope.dependents)}
    assert service.urn in scope.targets and {member.urn for member in state.members.values()} <= kept
    assert not kept & {TOP, *(one["urn"] for one in own)}


def test_the_endpoint_of_the_users_own_provider_is_kept():
    state = with_parent()
    own = {"urn": TOP.child(Kind.PROXMOX_PROVIDER, "proxmox"), "inputs": {"endpoint": "https://own.invalid"}}
    state.deployment["resources"].append(own)
    state_updates._use_endpoint(state, prod(), "https://other.invalid")
    endpoints = [r.inputs["endpoint"] for r in state.resources if r.type == Kind.PROXMOX_PROVIDER]
    assert endpoints == ["https://other.invalid", "https://own.invalid"]
