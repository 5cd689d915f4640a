"""The repair of a restored VM, with the API token's privileges, and what `doctor` says about its disks."""

import re
from dataclasses import replace

import pytest

from proxmox_swarm.proxmox import disk_checks
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.data_disk import ActualDisk, Condition
from proxmox_swarm.proxmox.restored_vm import RestoredVm
from tests.unit.components.test_preflight import declared
from tests.unit.proxmox.support import HOLDER, NAME, NODE, ORIGINAL, Killed


def repair(pve, **data):
    vm = RestoredVm(pve.client, pve.client.guest(4200), NAME, "lab", 30, lambda _: None)
    vm.repair_boot("tank", None)
    disk = vm.repair_data_disk(replace(pve.node.data, **data))
    assert disk.condition is Condition.IN_ORDER and disk.held.options["backup"] == "0"
    assert "backup" not in disk.used.options
    return disk


def copies(pve):
    """Return the content of the disk in use, and of the holder's unused disk."""
    [unused] = [slot for slot in pve.root("GET", f"{HOLDER}/config") if slot.startswith("unused")]
    return pve.content(NODE, "scsi1"), pve.content(HOLDER, unused)


def doctor(pve):
    return [found for found in disk_checks.examine(declared(), pve.client, ()) if found.problem]


def advice(pve, **data):
    with pytest.raises(ProxmoxError) as refusal:
        repair(pve, **data)
    return re.search("`(.*?)`", str(refusal.value))[1]


def test_the_serial_number_is_the_declared_one():
    assert ActualDisk.of(4200, 4700, {}).serial == declared().vms[NAME].data.serial


@pytest.mark.parametrize("restored", [[4200], [4200, 4700]])
def test_the_node_keeps_the_restored_disk_and_the_holder_the_previous_one(pve, restored):
    for vm_id in restored:
        pve.restore(vm_id)
    assert [found.blocks for found in doctor(pve)] == [True]
    repair(pve)
    assert (copies(pve), doctor(pve)) == (("old", "new"), [])


@pytest.mark.parametrize("changes", range(1, 9))
def test_a_repair_that_is_killed_after_any_change_finishes_when_it_runs_again(pve, changes):
    pve.restore(storage="local-lvm", start=1)
    pve.shell("qm set 4200 --scsi5 tank:1 && qm set 4200 --delete scsi5")  # an unrelated unused disk
    pve.changes_left = changes
    with pytest.raises(Killed):
        repair(pve, size=60)
    pve.changes_left = 9 - changes  # no change is made twice
    disk = repair(pve, size=60)
    assert (copies(pve), disk.held.storage, disk.held.gib) == (("old", "new"), "tank", 60)


def test_a_disk_that_was_moved_stays_on_its_newly_declared_storage(pve):
    pve.root("POST", f"{NODE}/move_disk", disk="scsi1", storage="local-lvm")
    pve.shell("pveum acl modify /storage/local-lvm --users swarm@pve --roles SwarmDisks")
    disk = repair(pve, datastore="local-lvm")
    assert (disk.held.storage, pve.content(NODE, "scsi1"), disk.spares) == ("local-lvm", "old", [ORIGINAL])


def test_a_restored_holder_is_repaired_while_the_node_runs(pve):
    pve.root("POST", f"{NODE}/status/start")
    pve.restore(4700)
    assert repair(pve).held.volume == ORIGINAL
    assert pve.api.machines.running(4200) and pve.refusals() == []


@pytest.mark.parametrize("attached", ["", f"scsi1 {ORIGINAL}", f"scsi2 {ORIGINAL},serial=data-4700"])
def test_a_detached_or_wrongly_attached_disk_is_attached_once(pve, attached):
    pve.shell("qm set 4200 --delete scsi1" + (attached and f" && qm set 4200 --{attached}"))
    assert list(repair(pve).of_node) == ["scsi0", "scsi1"]
    assert pve.refusals() == []


def test_the_user_chooses_between_a_detached_restored_disk_and_the_holders_disk(pve):
    pve.restore()
    pve.shell("qm set 4200 --delete scsi1")
    pve.shell(advice(pve).replace("VOLUME", "tank:vm-4200-disk-1"))
    repair(pve)
    assert copies(pve) == ("old", "new")


def test_the_node_can_return_to_the_disk_from_before_the_restore(pve):
    pve.restore()
    repair(pve)
    pve.shell(f"qm set 4200 --scsi1 {ORIGINAL},serial=data-4700,discard=on,iothread=1")
    repair(pve)
    assert copies(pve) == ("new", "old")


@pytest.mark.parametrize("obstacle", ["snapshot", "protection", "privilege"])
def test_an_obstacle_is_reported_before_the_shutdown(pve, obstacle):
    pve.restore(start=1)
    data = {"datastore": "local-lvm"} if obstacle == "privilege" else {}
    if obstacle == "snapshot":
        pve.root("POST", f"{NODE}/snapshot", snapname="before")
    elif obstacle == "protection":
        pve.shell("qm set 4700 --protection 1")
    pve.shell(advice(pve, **data))
    assert pve.api.machines.running(4200)
    repair(pve, **data)
    assert copies(pve) == ("old", "new")


def test_doctor_warns_until_the_data_disk_is_replicated_too(pve):
    pve.shell("pvesr create-local-job 4200-0 pve03")
    [found] = doctor(pve)
    assert found.warning
    pve.shell(found.fix)
    assert doctor(pve) == []
