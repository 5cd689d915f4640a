"""A refresh while a disk is detached leaves an entry that the provider never fills in again."""

import copy
from types import SimpleNamespace

import pytest

from proxmox_swarm.runner import state_updates
from proxmox_swarm.state import State
from tests.unit.components.test_preflight import declared
from tests.upgrade.compare import recorded


@pytest.mark.parametrize(("name", "index"), [("docker-infra-1", 1), ("docker-infra-1-data", 0)])
def test_the_interface_of_a_blank_disk_entry_is_restored(monkeypatch, name, index):
    monkeypatch.setattr(state_updates.machines, "replacement_endpoint", lambda *_: None)
    state = copy.deepcopy(recorded("state.json.gz")["deployment"])
    vm = State(state).vms[name].record
    for side in ("inputs", "outputs"):
        vm[side]["disks"][index] = dict.fromkeys(vm[side]["disks"][index])
    state_updates.update(SimpleNamespace(edit=lambda change: change(State(state))), declared(), State(state))
    assert [vm[side]["disks"][index]["interface"] for side in ("inputs", "outputs")] == [f"scsi{index}"] * 2
