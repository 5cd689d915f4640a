"""Rebuilds in the state of a release: the settings that trigger one, and the rollback of a failed one."""

import copy

import pytest

from proxmox_swarm.runner.scope import rebuilds
from proxmox_swarm.state import Kind, State
from tests.unit.components.test_preflight import WITH_DISK, WITHOUT_DISK, declared
from tests.upgrade.compare import recorded


@pytest.fixture
def state():
    return State(recorded("state.json.gz")["deployment"])


def find(state, kind):
    return state.named(kind)[WITHOUT_DISK].record


def fail_rebuild(state):
    """Return the state after the VM's step fails: the new file is recorded, and the old one awaits deletion."""
    state = copy.deepcopy(state)
    first_boot, new = find(state, Kind.FIRST_BOOT), find(state, Kind.SNIPPET)
    old = {**copy.deepcopy(new), "delete": True}
    state.deployment["resources"].append(old)
    new["id"] = new["outputs"]["id"] = old["id"].replace(first_boot["outputs"]["digest"], "0" * 12)
    first_boot["inputs"]["generation"] = 2
    first_boot["outputs"].update(generation=2, digest="0" * 12, user_data="rendered again")
    return state, new["id"]


@pytest.mark.parametrize("generation", [1, 3])
def test_a_failed_rebuild_is_rolled_back_when_its_settings_change(state, generation):
    (failed, new), unused = fail_rebuild(state), []
    assert rebuilds.roll_back(declared({WITHOUT_DISK: {"generation": generation}}), failed, (), unused)
    assert failed == state
    assert unused == [("pve01", new)]


def test_the_ssh_keys_of_the_first_boot_are_rolled_back_with_its_user_data(state):
    find(state, Kind.HOST_STATE)["inputs"]["first_keys"] = find(state, Kind.FIRST_BOOT)["outputs"]["keys"]
    failed, _ = fail_rebuild(state)
    find(failed, Kind.FIRST_BOOT)["outputs"]["keys"] = ["ssh-ed25519 AAAA declared with the rebuild"]
    assert rebuilds.roll_back(declared(), failed, (), [])
    assert failed == state


def test_a_continuing_or_excluded_rebuild_is_not_rolled_back(state):
    failed, _ = fail_rebuild(state)
    assert not rebuilds.roll_back(declared({WITHOUT_DISK: {"generation": 2}}), failed, (), [])
    assert not rebuilds.roll_back(declared(), failed, [WITHOUT_DISK], [])
    assert not rebuilds.roll_back(declared({WITHOUT_DISK: {"generation": 2}}), state, (), [])


@pytest.mark.parametrize(
    ("change", "deletes"),
    [
        ({}, False),
        ({"memory": 2}, False),
        (None, True),
        ({"data": 0}, True),
        ({"generation": 2}, True),
        ({"id": 4290}, True),
    ],
)
def test_would_delete_vm_detects_removals_and_rebuilds(state, change, deletes):
    settings = declared({WITH_DISK: change})
    assert rebuilds.would_delete_vm(settings, state, ()) is deletes
    assert rebuilds.would_delete_vm(settings, state, [WITH_DISK]) is (change is None)
    find(state, Kind.VM)["pendingReplacement"] = True
    assert not rebuilds.would_delete_vm(settings, state, ())
