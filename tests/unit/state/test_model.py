"""The model of the state, on the state that a real `up` of a released version wrote."""

import json

import pytest

from proxmox_swarm.common.fields import UNKNOWN
from proxmox_swarm.state import Kind, State, UnreadableState, Urn
from proxmox_swarm.state.deployed import Deployed
from tests.unit.plan.record import state as released_export
from tests.unit.state.records import record, state_of

NODE = "docker-app-1"


@pytest.fixture
def state():
    return State.from_export(json.dumps(released_export()))


def test_a_program_and_a_command_see_the_same_nodes(state):
    # The format of GetStackResourceOutputs in Pulumi's pkg/backend/backend.go.
    invoked = State.from_invoke({"outputs": {r.urn: {"type": r.type, "outputs": r.outputs} for r in state.resources}})
    for name in ("swarm_id", "member_targets", "manager_targets", "booted", "claim_ids", "proxmox_hosts"):
        assert getattr(state, name) and getattr(invoked, name) == getattr(state, name), name
    for found in (state, invoked):
        assert found.vms[NODE].vm_id == found.claims[NODE].vm_ids[0] == found.outputs.nodes[NODE].vm_id
        assert found.vms[NODE].first_boot_file == found.snippets[NODE].id


def test_the_deployed_nodes_and_services_match_the_outputs(state):
    deployed, outputs = Deployed.of(state), state.outputs
    assert [node.target for node in deployed.nodes] == [outputs.target(node) for node in outputs.nodes.values()]
    assert {(s.stack, s.name) for s in deployed.services} == {(s, n) for s, ns in outputs.stacks.items() for n in ns}
    assert deployed.nodes and deployed.services and not (deployed.down or deployed.in_python or deployed.skipped)


def test_edits_preserve_unknown_keys():
    vm = record(Kind.VM, "a", {"future": 1}, future=2)
    member = record(Kind.MEMBER, "a", dependencies=[vm["urn"]])
    state = State({"future": 3, "resources": [vm, member, record(Kind.CLAIM, "a")]})
    before, old = state.copy(), Urn(vm["urn"])
    state.replace_urns({old: old.renamed("b")})
    state.vms["b"].protected = True
    state.remove(lambda resource: resource.type == Kind.CLAIM)
    assert state.deployment == {
        "future": 3,
        "resources": [
            {**before.vms["a"].record, "urn": old.renamed("b"), "protect": True},
            {**before.members["a"].record, "dependencies": [old.renamed("b")]},
        ],
    }


def test_a_replaced_vm_and_a_users_vm_do_not_hide_the_nodes_vm():
    own_program = record(Kind.VM, "a", {"vmId": 3}, urn=Urn.of("prod", "swarm", Kind.VM, name="a"), parent="")
    state = state_of(record(Kind.VM, "a", {"vmId": 1}), record(Kind.VM, "a", {"vmId": 2}, delete=True), own_program)
    assert state.vms["a"].vm_id == 1
    assert [vm.vm_id for vm in state.own_vms] == [1, 2]


@pytest.mark.parametrize("name", ["web", "a:/mnt/$x", "a:/mnt/x::y", f"{Kind.WORKLOADS}$"])
def test_a_resource_name_is_never_parsed_as_a_type(name):
    urn = Urn.of("prod", "swarm", Kind.SWARM_CLUSTER, Kind.MOUNT, name=name)
    assert (urn.name, urn.types) == (name, (Kind.SWARM_CLUSTER, Kind.MOUNT))


@pytest.mark.parametrize("text", ["", "{", "[]", "{}", '{"deployment": []}', '{"deployment": {"resources": [{}]}}'])
def test_a_damaged_export_is_an_error(text):
    with pytest.raises(UnreadableState):
        State.from_export(text)


@pytest.mark.parametrize("result", [None, {}, {"outputs": None}, {"outputs": {"urn": {}}}])
def test_an_unexpected_invoke_result_is_an_error(result):
    with pytest.raises(UnreadableState):
        State.from_invoke(result)


def test_a_new_stack_has_an_empty_state():
    assert State.from_export('{"deployment": null}').resources == State.from_invoke({"outputs": {}}).resources == []


def test_values_do_not_appear_in_tracebacks():
    state = state_of(record(Kind.ROOT, "root", {"unlockKey": "SWMKEY"}))
    assert "SWMKEY" not in repr((state, state.resources, state.outputs))


def test_labels_that_a_targeted_run_left_unknown_count_as_none():
    state = state_of(record(Kind.ROOT, "swarm-prod", {"nodes": [{"name": NODE, "labels": UNKNOWN}]}))
    assert state.outputs.nodes[NODE].membership.labels == {}
