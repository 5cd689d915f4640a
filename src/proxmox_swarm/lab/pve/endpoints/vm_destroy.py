"""The endpoint that destroys a VM and the resources that belong to it."""

from __future__ import annotations

from proxmox_swarm.lab.pve.core import Call, Pve, is_in_use, route, vm_of
from proxmox_swarm.lab.pve.endpoints import jobs
from proxmox_swarm.lab.pve.endpoints.ha import drop_from_rules
from proxmox_swarm.lab.pve.endpoints.storage import activate
from proxmox_swarm.lab.pve.endpoints.vm_config import ONE
from proxmox_swarm.lab.pve.errors import PveError, TaskError
from proxmox_swarm.lab.pve.hosts import quorum
from proxmox_swarm.lab.pve.state import Vm, Volume
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.storage.storages import not_online
from proxmox_swarm.lab.pve.tasks import Task


@route("DELETE", ONE)
async def destroy(pve: Pve, call: Call) -> str:
    """Destroy a VM and the volumes it owns, which are named ``vm-<id>-…``. Disks of other VMs are kept."""
    vm = vm_of(pve, call)
    sid = f"vm:{vm.vmid}"
    if vm.config.get("protection"):
        raise PveError(f"can't remove VM {vm.vmid} - protection mode enabled")
    if sid in pve.state.ha_resources and not call.get("purge"):
        raise PveError(f"unable to remove VM {vm.vmid} - used in HA resources and purge parameter not set.")
    if not call.get("purge"):
        jobs.require_no_replication(pve, vm.vmid)
    if pve.power.has_process(vm):
        raise PveError(f"VM {vm.vmid} is running - destroy failed")

    async def work(task: Task) -> None:
        async with pve.power.lock(vm.vmid):
            if pve.power.running(vm.vmid):
                raise TaskError(f"VM {vm.vmid} is running - destroy failed")
            vm.check_lock()
            _free(pve, task, _referenced_volumes(pve, vm))
            if call.get("destroy-unreferenced-disks"):
                # If this fails, the VM remains although its disks are deleted (destroy_vm, PVE::Storage::vdisk_list).
                for storage in pve.storages.listed(vm.node):
                    scanned = vm.node in storage.nodes and "images" in storage.content
                    if scanned and not await activate(pve, vm.node, storage.name):
                        raise TaskError(not_online(storage.name))
                _free(pve, task, pve.storages.owned_by(vm.node, vm.vmid))
            quorum.require_for_vm(pve.faults, vm)
            if call.get("purge"):
                task.log(f"purging VM {vm.vmid} from related configurations..")
                _purge(pve, vm.vmid)
            for pool in pve.state.pools.values():
                pool["vms"] = [v for v in pool["vms"] if v != vm.vmid]
            pve.state.vms.pop(vm.vmid, None)
            pve.state.firewalls.pop(str(vm.vmid), None)
            pve.state.save()
        pve.power.changed()

    return await pve.tasks.start(vm.node, "qmdestroy", str(vm.vmid), call.user, work)


def _free(pve: Pve, task: Task, volumes: list[Volume]) -> None:
    """Delete volumes. A failure is only a warning, and the VM is still destroyed (qemu-server's destroy_vm)."""
    for volume in volumes:
        if volume.storage in pve.storages.offline(task.node):
            task.log(f"Could not remove disk '{volume.volid}', check manually: {not_online(volume.storage)}")
        elif is_in_use(pve, volume) and "/" not in volume.name:  # unlike files, open ZFS and LVM volumes are kept
            task.log(f"Could not remove disk '{volume.volid}', check manually: dataset is busy")
        else:
            pve.storages.free(volume)
            task.log(f'Logical volume "{volume.name}" successfully removed.')
    pve.state.save()


def _referenced_volumes(pve: Pve, vm: Vm) -> list[Volume]:
    owned = pve.storages.owned_by(vm.node, vm.vmid)
    referred = {*disks.volume_ids(vm.config).values(), *disks.volume_ids(vm.wanted()).values()}
    return [volume for volume in owned if volume.volid in referred]


def _purge(pve: Pve, vmid: int) -> None:
    sid = f"vm:{vmid}"
    pve.state.ha_resources.pop(sid, None)
    drop_from_rules(pve, sid)
    jobs.purge(pve, vmid)
