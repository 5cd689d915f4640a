"""Endpoints for VM snapshots (pve-guest-common, AbstractConfig.pm). The lab does not save a VM's memory.

A snapshot covers every attached disk, even one that another VM owns. That part remains when the VM is deleted.
"""

from __future__ import annotations

import time
import uuid
from collections.abc import Mapping
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, is_in_use, route, vm_of
from proxmox_swarm.lab.pve.endpoints.vm_config import ONE
from proxmox_swarm.lab.pve.errors import PveError
from proxmox_swarm.lab.pve.state import Value, Vm, Volume
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.tasks import Task

_SNAPSHOT = f"{ONE}/snapshot/{{snapname}}"
#: The keys that a snapshot does not save and a rollback does not reset (__snapshot_copy_config).
_NOT_SAVED = ("unused", "description", "snaptime")


@route("GET", f"{ONE}/snapshot")
async def index(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """List the snapshots, followed by the entry ``current`` (API2::Qemu, snapshot_list)."""
    vm = vm_of(pve, call)
    rows = [
        {"name": name, "description": "", "vmstate": 0, **_only(config, "description", "snaptime", "parent")}
        for name, config in vm.snapshots.items()
    ]
    current = {"name": "current", "description": "You are here!", "running": int(pve.power.running(vm.vmid))}
    return [*rows, {**current, "digest": vm.digest(), **_only(vm.config, "parent")}]


@route("GET", f"{_SNAPSHOT}/config")
async def config(pve: Pve, call: Call) -> dict[str, Value]:
    """Return the configuration that a snapshot saved."""
    return _snapshot(vm_of(pve, call), call["snapname"])


@route("POST", f"{ONE}/snapshot")
async def create(pve: Pve, call: Call) -> str:
    """Take a snapshot (snapshot_create)."""
    vm, name = vm_of(pve, call), call["snapname"]
    if name == "current" or name.lower() == "pending":
        raise PveError(f"unable to use snapshot name '{name.lower()}' (reserved name)")

    async def work(_: Task) -> None:
        async with pve.power.lock(vm.vmid):
            vm.check_lock()
            if name in vm.snapshots:
                raise PveError(f"snapshot name '{name}' already used")
            volumes = disks.attached(pve.storages, vm.node, vm.config).values()
            for volume in volumes:
                _require_possible(pve, volume, name)
            for volume in volumes:
                volume.snapshots[name] = await pve.storages.save(volume, is_in_use(pve, volume))
            vm.snapshots[name] = (
                _saved(vm.config) | _only(call.parameters, "description") | {"snaptime": int(time.time())}
            )
            vm.config["parent"] = name
            pve.state.save()

    return await pve.tasks.start(vm.node, "qmsnapshot", str(vm.vmid), call.user, work)


@route("POST", f"{_SNAPSHOT}/rollback")
async def rollback(pve: Pve, call: Call) -> str:
    """Stop the VM, and reset its disks and configuration (snapshot_rollback)."""
    vm, name = vm_of(pve, call), call["snapname"]

    async def work(_: Task) -> None:
        async with pve.power.lock(vm.vmid):
            snapshot = _snapshot(vm, name)
            volumes = disks.attached(pve.storages, vm.node, snapshot).values()
            for volume in volumes:  # ZFSPoolPlugin::volume_rollback_is_possible
                if name not in volume.snapshots:
                    raise PveError(f"can't rollback, snapshot '{name}' does not exist on '{volume.volid}'")
                if pve.storages.definition(volume.storage).type == "zfspool" and name != list(volume.snapshots)[-1]:
                    raise PveError(f"can't rollback, '{name}' is not most recent snapshot on '{volume.volid}'")
            vm.check_lock()
            await pve.power.stop(vm)
            for volume in volumes:
                await pve.storages.load(volume, volume.snapshots[name])
            before = disks.attached(pve.storages, vm.node, vm.config).values()
            vm.config = (
                _only(vm.config, *_NOT_SAVED) | _saved(snapshot) | {"parent": name, "vmgenid": str(uuid.uuid4())}
            )
            for volume in before:
                disks.add_unused(vm, volume.volid)
            disks.drop_reattached(vm)
            pve.state.save()
            if call.get("start"):
                await pve.power.start(vm)

    return await pve.tasks.start(vm.node, "qmrollback", str(vm.vmid), call.user, work)


@route("DELETE", _SNAPSHOT)
async def delete(pve: Pve, call: Call) -> str:
    """Delete a snapshot (snapshot_delete)."""
    vm, name = vm_of(pve, call), call["snapname"]

    async def work(_: Task) -> None:
        async with pve.power.lock(vm.vmid):
            vm.check_lock()
            snapshot = _snapshot(vm, name)
            for volid in disks.volume_ids(snapshot).values():
                if (volume := pve.state.volume(vm.node, volid)) and name in volume.snapshots:
                    pve.storages.discard(volume.snapshots.pop(name))
                    disks.add_unused(vm, volid)
            del vm.snapshots[name]
            for child in (vm.config, *vm.snapshots.values()):
                if child.get("parent") == name:
                    del child["parent"]
                    child.update(_only(snapshot, "parent"))
            pve.state.save()

    return await pve.tasks.start(vm.node, "qmdelsnapshot", str(vm.vmid), call.user, work)


def _require_possible(pve: Pve, volume: Volume, name: str) -> None:
    """Refuse a raw file (Storage::Plugin::volume_has_feature), and a name that the volume already has."""
    storage = pve.storages.definition(volume.storage)
    if storage.is_file_based:
        raise PveError("snapshot feature is not available")
    if name in volume.snapshots and storage.type == "zfspool":
        raise PveError(
            f"zfs error: cannot create snapshot '{storage.name}/{volume.name}@{name}': dataset already exists"
        )
    if name in volume.snapshots:
        lv = f"snap_{volume.name}_{name}"
        raise PveError(
            f'lvcreate snapshot \'pve/{lv}\' error:   Logical Volume "{lv}" already exists in volume group "pve"'
        )


def _snapshot(vm: Vm, name: str) -> dict[str, Value]:
    if name not in vm.snapshots:
        raise PveError(f"snapshot '{name}' does not exist")
    return vm.snapshots[name]


def _saved(config: Mapping[str, Value]) -> dict[str, Value]:
    return {key: value for key, value in config.items() if not key.startswith(_NOT_SAVED)}


def _only(config: Mapping[str, Value], *prefixes: str) -> dict[str, Value]:
    return {key: value for key, value in config.items() if key.startswith(prefixes)}
