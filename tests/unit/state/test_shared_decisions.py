"""The command reads an exported state, and the program only its outputs. Both must reach the same decision."""

import json

import pytest

from proxmox_swarm.state import Kind, State, protection, rebuilds, renamed_hosts
from tests.unit.components.test_preflight import (
    ON_PVE02,
    WITH_DISK,
    WITHOUT_DISK,
    assert_one_line_mentions,
    declared,
    no_credentials,
    refusal_without_proxmox,
)
from tests.unit.runner.scope.test_rebuilds import fail_rebuild
from tests.upgrade.compare import recorded
from tests.upgrade.engine import plain

__all__ = ["no_credentials"]

REMOVALS = [(None, WITH_DISK), ({"data": 0}, f"{WITH_DISK}-data")]


def released():
    return State(recorded("state.json.gz")["deployment"])


def deployed(*, protect, with_output=True):
    state = released()
    for resource in [*state.claims.values(), *(vm for vm in state.own_vms if not vm.is_node)]:
        resource.protected = protect
    for component in state.named(Kind.VIRTUAL_MACHINE).values() if with_output else ():
        component.outputs[protection.OUTPUT] = protect
    return state


def in_program(state):
    """Return what Pulumi gives a program (pkg/backend/backend.go, GetStackResourceOutputs, 3.259)."""
    current = (r for r in state.resources if not r.pending_deletion)
    return State.from_invoke({"outputs": {r.urn: {"type": r.type, "outputs": plain(r.outputs)} for r in current}})


@pytest.mark.parametrize("with_output", [True, False], ids=["current state", "released state"])
@pytest.mark.parametrize(("change", "name"), REMOVALS)
def test_turning_protection_off_in_the_same_edit_does_not_allow_a_removal(change, name, with_output):
    settings, state = declared({WITH_DISK: change}, protect=False), deployed(protect=True, with_output=with_output)
    assert protection.removals(settings, state) == protection.removals(settings, in_program(state)) == {name: WITH_DISK}
    assert_one_line_mentions(refusal_without_proxmox(settings, in_program(state)), f"--remove {name}`")
    assert refusal_without_proxmox(settings, in_program(state), prepared=True) == []


@pytest.mark.parametrize("change", [None, {"data": 0}])
def test_a_removal_is_allowed_after_an_up_without_protection(change):
    settings, state = declared({WITH_DISK: change}, protect=False), deployed(protect=False)
    assert protection.removals(settings, state) == {}
    assert refusal_without_proxmox(settings, in_program(state)) == []


def test_protection_holds_if_the_run_that_turned_it_on_failed_before_recording_it():
    settings, state = declared({WITHOUT_DISK: None}), deployed(protect=False)
    state.claims[WITHOUT_DISK].protected = True
    assert (
        protection.removals(settings, state)
        == protection.removals(settings, in_program(state))
        == {WITHOUT_DISK: WITHOUT_DISK}
    )


def test_an_unprotected_node_whose_vm_was_never_created_can_be_removed():
    state = released()
    state.remove(lambda r: (r.type, r.name) == (Kind.VM, WITHOUT_DISK))
    assert protection.removals(declared({WITHOUT_DISK: None}, protect=False), in_program(state)) == {}


def test_an_excluded_node_keeps_its_recorded_protection():
    settings, state = declared(protect=False), in_program(deployed(protect=True))
    assert protection.to_record(settings, state, WITHOUT_DISK, ()) is False
    assert protection.to_record(settings, state, WITHOUT_DISK, [WITHOUT_DISK]) is True
    assert protection.to_record(settings, in_program(released()), WITHOUT_DISK, [WITHOUT_DISK]) is None


@pytest.mark.parametrize(("generation", "expected"), [(1, [WITHOUT_DISK]), (2, []), (3, [WITHOUT_DISK])])
def test_the_command_and_the_program_find_an_abandoned_rebuild(generation, expected):
    failed, _ = fail_rebuild(released())
    settings = declared({WITHOUT_DISK: {"generation": generation}})
    for state in (failed, in_program(failed)):
        assert [found.node for found in rebuilds.abandoned(settings, state)] == expected


def test_the_command_and_the_program_find_a_renamed_host():
    before = State(json.loads(json.dumps(released().deployment).replace("pve02", "old")))
    settings = declared()
    located = {name: node.host for name, node in settings.vms.items()}
    for state in (before, in_program(before)):
        assert renamed_hosts.moves(settings, state, {"old"}, located) == dict.fromkeys(ON_PVE02, ("old", "pve02"))
        assert renamed_hosts.moves(settings, state, (), located) == {}
        assert renamed_hosts.moves(settings, state, {"old"}, dict.fromkeys(ON_PVE02, "old")) == {}
