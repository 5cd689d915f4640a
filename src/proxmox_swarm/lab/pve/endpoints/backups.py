"""Back up and restore a VM. The lab's archive is a JSON file with the configuration and the names of the disk copies."""

from __future__ import annotations

import asyncio
import json
import time
import uuid
from collections.abc import Mapping

from proxmox_swarm.lab.pve.core import Call, Pve, is_in_use, route, split_list
from proxmox_swarm.lab.pve.errors import PveError
from proxmox_swarm.lab.pve.state import Saved, Value, Vm
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.storage.storages import FOLDERS
from proxmox_swarm.lab.pve.tasks import Task
from proxmox_swarm.lab.pve.vms.properties import Drive, print_size
from proxmox_swarm.lab.pve.vms.seed import drives


@route("POST", "/nodes/{node}/vzdump")
async def back_up(pve: Pve, call: Call) -> str:
    """Back up every disk of a VM without ``backup=0``, whichever VM owns it (QemuConfig::get_backup_volumes)."""
    if len(split_list(call.get("vmid"))) != 1:
        raise PveError("the lab backs up only one VM per request", 501)
    vm, storage = pve.state.vm(call.node, call.vmid), call.get("storage", "local")
    pve.access.require(call.user, f"/vms/{vm.vmid}", "VM.Backup")
    pve.access.require(call.user, f"/storage/{storage}", "Datastore.AllocateSpace")

    async def work(task: Task) -> None:
        pve.storages.definition(storage, vm.node, "backup")
        folder = pve.storages.path(vm.node, storage) / FOLDERS["backup"]
        async with pve.power.lock(vm.vmid):
            vm.check_lock()
            name = f"vzdump-qemu-{vm.vmid}-%Y_%m_%d-%H_%M_%S.vma"
            if (folder / time.strftime(name)).exists():
                await asyncio.sleep(1)
            path = folder / time.strftime(name)
            restart = call.get("mode") == "stop" and pve.power.running(vm.vmid)
            if restart:
                await pve.power.shutdown(vm, 600)
            task.log(f"INFO: creating vzdump archive '{path.name}'")
            copies = {
                key: await pve.storages.save(volume, is_in_use(pve, volume))
                for key, volume in disks.attached(pve.storages, vm.node, vm.config).items()
                if drives(vm.config)[key].options.get("backup") != "0"
            }
            path.write_text(json.dumps({"vmid": vm.vmid, "config": vm.config, "copies": copies}))
            if restart:
                await pve.power.start(vm)

    return await pve.tasks.start(vm.node, "vzdump", str(vm.vmid), call.user, work)


async def restore(pve: Pve, call: Call) -> str:
    """Restore a VM from ``archive`` (API2::Qemu, create_vm; QemuServer::restore_vma_archive)."""
    if call.get("unique") or call.get("live-restore"):
        raise PveError("the lab supports neither 'unique' nor 'live-restore'", 501)
    exists, prefix = call.vmid in pve.state.vms, f"unable to restore VM {call.vmid} -"
    vm = pve.state.vms.get(call.vmid, Vm(call.vmid, call.node))
    pve.access.require(call.user, f"/vms/{vm.vmid}", "VM.Allocate", *(["VM.Backup"] if exists else []), one=True)
    if (file := pve.storages.file(call.node, call["archive"])) is None:
        raise PveError(f"volume '{call['archive']}' does not exist")
    archive, source = json.loads(file.path.read_text()), f"/storage/{Drive(file.volid).storage}"
    if not pve.access.may(call.user, source, ["Datastore.Allocate"]):  # Storage::check_volume_access
        pve.access.require(call.user, source, "Datastore.AllocateSpace")
        pve.access.require(call.user, f"/vms/{archive['vmid']}", "VM.Backup")
    if exists and not (call.get("force") and vm.node == call.node):
        raise PveError(f"{prefix} VM {vm.vmid} already exists on node '{vm.node}'")
    vm.check_lock()

    async def work(_: Task) -> None:
        if vm.config.get("protection"):
            raise PveError(f"{prefix} - protection mode enabled")
        if pve.power.running(vm.vmid):
            raise PveError(f"{prefix} vm is running")
        config, copies = archive["config"], archive["copies"]
        targets = {
            k: call.get("storage", d.storage) for k, d in drives(config).items() if k in copies or d.is_cloudinit
        }
        for storage in targets.values():
            pve.storages.definition(storage, vm.node, "images")
            pve.access.require(call.user, f"/storage/{storage}", "Datastore.AllocateSpace")
        async with pve.power.lock(vm.vmid):
            _clean_up(pve, vm, targets)
            vm.config = await _restore_disks(pve, vm, config, copies, targets)
            for volume in pve.storages.owned_by(vm.node, vm.vmid):  # QemuServer::rescan
                disks.add_unused(vm, volume.volid)
            pve.state.vms[vm.vmid] = vm
            if call.get("pool") and not pve.state.pool_of(vm.vmid):
                pve.state.pools[call["pool"]]["vms"].append(vm.vmid)
            pve.state.save()
        pve.power.changed()
        if call.get("start"):
            await pve.power.start(vm)

    return await pve.tasks.start(vm.node, "qmrestore", str(vm.vmid), call.user, work)


def _clean_up(pve: Pve, vm: Vm, restored: Mapping[str, str]) -> None:
    """Delete the snapshots and the replaced disks, but nothing on another VM's disk (restore_cleanup_oldconf)."""
    for key, drive in drives(vm.config).items():
        if (volume := pve.state.volume(vm.node, drive.file)) and volume.vmid == vm.vmid:
            for name in vm.snapshots.keys() & volume.snapshots.keys():
                pve.storages.discard(volume.snapshots.pop(name))
            if key in restored:
                pve.storages.free(volume)
    vm.snapshots, vm.pending = {}, {}


async def _restore_disks(
    pve: Pve, vm: Vm, archived: Mapping[str, Value], copies: Mapping[str, Saved], targets: Mapping[str, str]
) -> dict[str, Value]:
    """Restore each disk under the VM's own id, and return the configuration.

    An excluded disk becomes a comment, and so part of the description (restore_update_config_line).
    """
    config = {key: value for key, value in archived.items() if not key.startswith(("unused", "parent"))}
    for key, drive in sorted(drives(archived).items()):
        if drive.is_cloudinit:
            config[key] = disks.provision(pve.storages, vm, f"{targets[key]}:cloudinit", [])
        elif key in copies:
            volume = pve.storages.allocate(vm.node, targets[key], vm.vmid, copies[key]["size"])
            await pve.storages.load(volume, copies[key])
            config[key] = Drive(volume.volid, drive.options | {"size": print_size(volume.size)}).print()
        elif not drive.is_cdrom:
            config["description"] = f"{str(config.get('description', '')).rstrip()}\n{key}: {config.pop(key)}".lstrip()
    return config | {"vmgenid": str(uuid.uuid4())}
