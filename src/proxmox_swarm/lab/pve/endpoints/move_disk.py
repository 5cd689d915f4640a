"""The endpoint that moves a disk to another storage or another VM (qemu-server, API2/Qemu.pm, move_vm_disk)."""

from __future__ import annotations

from proxmox_swarm.lab.pve.core import Call, Pve, route, vm_of
from proxmox_swarm.lab.pve.endpoints.vm_config import ONE
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.state import Vm, Volume
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.tasks import Task
from proxmox_swarm.lab.pve.vms.properties import Drive


@route("POST", f"{ONE}/move_disk")
async def move_disk(pve: Pve, call: Call) -> str:
    """Copy a disk to another storage and switch the VM to the copy. The original is kept unless ``delete`` is set."""
    vm, storage = vm_of(pve, call), call.get("storage")
    if call.get("target-vmid"):
        return await _reassign(pve, call, vm)
    if not storage:
        text = "both 'storage' and 'target-vmid' missing, either needs to be set"
        raise parameter_error({"target-vmid": text, "storage": text})
    pve.access.require(call.user, f"/storage/{storage}", "Datastore.AllocateSpace")
    _require_movable(pve, vm, call)

    async def work(task: Task) -> None:
        async with pve.power.lock(vm.vmid):
            drive, volume = _require_movable(pve, vm, call)
            new = pve.storages.move_to(volume, vm.node, storage, vm.vmid)
            drive.file = new.volid
            original = str(vm.config[call["disk"]])
            vm.config[call["disk"]] = drive.print()
            if call.get("delete"):
                pve.storages.free(volume)
            else:
                pve.storages.volume_path(volume).touch(mode=0o600)  # a placeholder; the data has moved to the copy
                disks.detach(pve.storages, vm, original)
            task.log(f"copying volume '{volume.volid}' to target storage '{storage}'")
            pve.state.save()

    return await pve.tasks.start(vm.node, "qmmove", str(vm.vmid), call.user, work)


def _require_movable(pve: Pve, vm: Vm, call: Call) -> tuple[Drive, Volume]:
    vm.check_lock()
    if call["disk"] not in vm.config:
        raise PveError(f"disk '{call['disk']}' does not exist")
    drive = Drive.parse(str(vm.config[call["disk"]]))
    if drive.is_cdrom:
        raise PveError("you can't move a cdrom")
    if drive.storage == call["storage"]:
        raise PveError("you can't move to the same storage with same format")
    if call.get("delete") and disks.is_used_elsewhere(vm, call["disk"]):
        raise PveError("you can't move a disk with snapshots and delete the source")
    if "images" not in pve.storages.definition(call["storage"], vm.node).content:
        raise parameter_error({"storage": f"storage '{call['storage']}' does not support vm images"})
    volume = pve.state.volume(vm.node, drive.file)
    if volume is None:
        raise PveError(f"volume '{drive.file}' does not exist")
    return drive, volume


async def _reassign(pve: Pve, call: Call, vm: Vm) -> str:
    """Rename a volume for another VM, and move its entry there. Proxmox VE checks neither its owner nor protection."""
    key, vmid = str(call["disk"]), int(call["target-vmid"])
    new_key = str(call.get("target-disk", key))
    if call.get("storage"):
        text = "either set 'storage' or 'target-vmid', but not both"
        raise parameter_error({"target-vmid": text, "storage": text})
    pve.access.require(call.user, f"/vms/{vmid}", "VM.Config.Disk")
    if vmid == vm.vmid:
        raise parameter_error({"target-vmid": "must be different than source VMID to reassign disk"})
    storage = _require_reassignable(pve, call, vm, new_key).storage
    pve.access.require(call.user, f"/storage/{storage}", "Datastore.AllocateSpace")

    async def work(task: Task) -> None:
        async with pve.power.lock(vm.vmid), pve.power.lock(vmid):
            drive = _require_reassignable(pve, call, vm, new_key)
            if (volume := pve.state.volume(vm.node, drive.file)) is None:
                raise PveError(f"volume '{drive.file}' does not exist")
            task.log(f"reassign disk '{key}' from VM '{vm.vmid}' as '{new_key}' to VM '{vmid}'")
            new = pve.storages.move_to(volume, vm.node, volume.storage, vmid)
            new.snapshots, volume.snapshots = volume.snapshots, {}
            pve.storages.free(volume)
            del vm.config[key]
            disks.drop_from_boot_order(vm, key)
            drive.file = new.volid
            target = pve.state.vms[vmid]
            unused = new_key.startswith("unused")
            target.config[new_key] = new.volid if unused else disks.provision(pve.storages, target, drive.print(), [])
            pve.state.save()

    return await pve.tasks.start(vm.node, "qmmove", f"{vm.vmid}-{key}>{vmid}-{new_key}", call.user, work)


def _require_reassignable(pve: Pve, call: Call, vm: Vm, new_key: str) -> Drive:
    key, target = call["disk"], pve.state.vms.get(int(call["target-vmid"]))
    if target is None:
        raise PveError(f"could not find target VM {call['target-vmid']}")
    if target.node != vm.node:
        raise PveError(f"Both VMs need to be on the same node ({vm.node} != {target.node})")
    for each, digest in ((vm, "digest"), (target, "target-digest")):
        each.check_lock()
        if call.get(digest) not in (None, each.digest()):
            raise PveError(f"VM {each.vmid}: detected modified configuration - file changed by other user? Try again.")
    if key not in vm.config:
        raise PveError(f"Disk '{key}' for VM '{vm.vmid}' does not exist")
    if new_key in target.config:
        raise PveError(f"Target disk key '{new_key}' is already in use for VM '{target.vmid}'")
    drive = Drive.parse(str(vm.config[key]))
    if drive.is_cdrom and not drive.is_cloudinit:
        raise PveError("CD drive contents can't be moved to another VM")
    if disks.is_used_elsewhere(vm, key):
        raise PveError("Can't move disk used by a snapshot to another VM")
    if pve.power.running(vm.vmid) and not key.startswith("unused"):
        raise PveError("Cannot move disk to another VM while the source VM is running - detach first")
    replicated = any(job["guest"] == target.vmid for job in pve.state.replication_jobs.values())
    if replicated and pve.storages.definition(str(drive.storage)).type != "zfspool":
        raise PveError("Cannot move disk to a replicated VM. Storage does not support replication!")
    return drive
