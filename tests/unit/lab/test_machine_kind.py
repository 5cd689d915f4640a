"""A lab keeps its kind of machines for as long as it runs or has any."""

import json

import pytest

from proxmox_swarm.lab import LabError, Paths, machine_kind
from proxmox_swarm.lab.machine_kind import CONTAINERS, FULL_KERNEL, QEMU


@pytest.fixture
def paths(tmp_path):
    instance = Paths(tmp_path / "lab")
    instance.make()
    return instance


def machines(paths, *vmids):
    (paths.pve / "state.json").write_text(json.dumps({"vms": {str(vmid): {} for vmid in vmids}}))


@pytest.mark.parametrize("kind", [FULL_KERNEL, QEMU])
def test_the_kind_stays_until_the_machines_are_gone(paths, kind):
    machine_kind.store(paths, kind)
    machines(paths, 4100)
    assert machine_kind.resolve(paths, None, runs=False) == kind
    machines(paths)
    assert machine_kind.resolve(paths, None, runs=True) == kind
    assert machine_kind.resolve(paths, None, runs=False) == CONTAINERS


@pytest.mark.parametrize(("vmids", "runs"), [((4100,), False), ((), True)])
@pytest.mark.parametrize(("has", "wanted"), [(CONTAINERS, FULL_KERNEL), (CONTAINERS, QEMU), (QEMU, CONTAINERS)])
def test_another_kind_is_refused_while_the_lab_runs_or_has_machines(paths, vmids, runs, has, wanted):
    machine_kind.store(paths, has)
    machines(paths, *vmids)
    with pytest.raises(LabError, match="make down" if vmids else "`lab down`"):
        machine_kind.resolve(paths, wanted, runs=runs)


def test_the_options_select_one_kind():
    assert machine_kind.requested(None, None) is None
    assert machine_kind.requested("containers", "full") == FULL_KERNEL
    assert machine_kind.requested("qemu", "full") == QEMU
    with pytest.raises(LabError, match="'fast'"):
        machine_kind.requested(None, "fast")
    with pytest.raises(LabError, match="'xen'"):
        machine_kind.requested("xen", None)
