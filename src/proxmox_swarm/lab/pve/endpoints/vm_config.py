"""Endpoints that create VMs, and that read and update their configuration."""

from __future__ import annotations

import re
import secrets
import time
import uuid
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, ignores_lock, is_in_use, route, split_list, vm_of
from proxmox_swarm.lab.pve.endpoints import backups
from proxmox_swarm.lab.pve.errors import PveError, TaskError, parameter_error
from proxmox_swarm.lab.pve.hosts import quorum
from proxmox_swarm.lab.pve.rights.permissions import check_devices, check_options
from proxmox_swarm.lab.pve.state import Value, Vm, Volume
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.tasks import Task
from proxmox_swarm.lab.pve.vms import hot_plug
from proxmox_swarm.lab.pve.vms.properties import Drive, NetDevice, is_drive, parse_size

QEMU = "/nodes/{node}/qemu"
ONE = f"{QEMU}/{{vmid}}"

#: Parameters of a request that are not part of the configuration.
_NOT_CONFIG = {
    "node", "vmid", "pool", "start", "force", "unique", "storage", "archive", "bwlimit", "live-restore", "skiplock",
    "digest", "delete", "revert", "background_delay", "import-working-storage", "ha-managed",
}  # fmt: skip


def _new_mac() -> str:
    return "BC:24:11:" + ":".join(f"{b:02X}" for b in secrets.token_bytes(3))


def _normalize(key: str, value: Value) -> Value:
    """Return the value of a non-drive option in the form that Proxmox VE stores."""
    if re.match(r"net\d+\Z", key):
        return NetDevice.parse(str(value), _new_mac()).print()
    if key == "tags":
        return ";".join(sorted({t.lower() for t in re.split(r"[;,\s]+", str(value)) if t}))
    return value


@route("POST", QEMU)
async def create(pve: Pve, call: Call) -> str:
    """Create a VM. The locked configuration exists immediately, and a task then creates the disks."""
    vmid, node = call.vmid, call.node
    quorum.require(pve.faults)
    pve.tasks.admit(node, "qmcreate", vmid)
    if "archive" in call.parameters:
        return await backups.restore(pve, call)
    check_options(pve.access, call.user, call.parameters, new=True)
    check_devices(pve.access, call.user, call.parameters, {})
    for key, value in call.parameters.items():
        if is_drive(key):
            disks.check_storage(pve.storages, str(value))
    pool = call.get("pool")
    if pool and pool not in pve.state.pools:
        raise PveError(f"no such pool '{pool}'")
    if vmid in pve.state.vms:
        owner = pve.state.vms[vmid].node
        raise PveError(f"unable to create VM {vmid} - VM {vmid} already exists on node '{owner}'")
    vm = Vm(vmid, node, {"lock": "create"})
    pve.state.vms[vmid] = vm
    pve.state.save()

    async def work(task: Task) -> None:
        created: list[Volume] = []
        try:
            async with pve.power.lock(vmid):
                vm.config.update(_initial_config(call, vm, pve, created, task))
                if pool:
                    pve.state.pools[pool]["vms"].append(vmid)
        except (PveError, OSError) as error:
            _roll_back(pve, vm, created)
            raise TaskError(f"unable to create VM {vmid} - {error}") from error
        except BaseException:
            if not pve.faults.is_off(node):  # a host that lost power cannot clean up
                _roll_back(pve, vm, created)
            raise
        del vm.config["lock"]
        pve.state.save()
        pve.power.changed()
        if call.get("start"):
            await pve.power.start(vm)

    return await pve.tasks.start(node, "qmcreate", str(vmid), call.user, work)


def _initial_config(call: Call, vm: Vm, pve: Pve, created: list[Volume], task: Task) -> dict[str, Value]:
    config: dict[str, Value] = {}
    for key, value in sorted(call.parameters.items()):
        if key in _NOT_CONFIG:
            continue
        if is_drive(key):
            config[key] = disks.provision(pve.storages, vm, str(value), created)
            task.log(f"{key}: successfully created disk '{config[key]}'")
        else:
            config[key] = _normalize(key, value)
    config.setdefault("smbios1", f"uuid={uuid.uuid4()}")
    config.setdefault("vmgenid", str(uuid.uuid4()))
    config["meta"] = f"creation-qemu=10.1.2,ctime={int(time.time())}"
    return config


def _roll_back(pve: Pve, vm: Vm, created: list[Volume]) -> None:
    for volume in created:
        pve.storages.free(volume)
    pve.state.vms.pop(vm.vmid, None)
    pve.state.save()


@route("GET", f"{ONE}/config")
async def config(pve: Pve, call: Call) -> dict[str, Value]:
    """Return the configuration with pending changes applied, or without them if ``current`` is set."""
    vm = vm_of(pve, call)
    response = dict(vm.config) if call.get("current") else vm.wanted()
    if "cipassword" in response:
        response["cipassword"] = "*" * 10
    return {**response, "digest": vm.digest()}


@route("GET", f"{ONE}/pending")
async def pending(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """List each option with its current value and its pending change, if any."""
    vm = vm_of(pve, call)
    response = []
    for key in sorted({*vm.config, *vm.pending}):
        entry: dict[str, Any] = {"key": key}
        if key in vm.config:
            entry["value"] = str(vm.config[key])
        if key in vm.pending:
            pending_value = vm.pending[key]
            entry |= {"delete": 1} if pending_value is None else {"pending": str(pending_value)}
        response.append(entry)
    return response


@route("PUT", f"{ONE}/config")
async def update(pve: Pve, call: Call) -> None:
    """Update the configuration synchronously."""
    await _update(pve, call)


@route("POST", f"{ONE}/config")
async def update_in_task(pve: Pve, call: Call) -> str:
    """Update the configuration in a task."""
    vm = vm_of(pve, call)
    if not ignores_lock(call):
        vm.check_lock()

    async def work(_: Task) -> None:
        await _update(pve, call)

    return await pve.tasks.start(call.node, "qmconfig", str(call.vmid), call.user, work)


async def _update(pve: Pve, call: Call) -> None:
    vm = vm_of(pve, call)
    check_options(pve.access, call.user, call.parameters, new=False)
    check_devices(pve.access, call.user, call.parameters, vm.wanted())
    pve.tasks.admit(vm.node, "qmconfig", vm.vmid)
    skips_lock = ignores_lock(call)
    async with pve.power.lock(vm.vmid):
        if not skips_lock:
            vm.check_lock()
        if call.get("digest") not in (None, vm.digest()):
            raise PveError("checksum mismatch (file change by other user?)")
        quorum.require_for_vm(pve.faults, vm)
        for key in split_list(call.get("revert")):
            vm.pending.pop(key, None)
        for key in split_list(call.get("delete")):
            if key in call.parameters:
                raise parameter_error({key: f"you can't use '-{key}' and '-delete {key}' at the same time"})
            _delete(pve, call, vm, key)
        created: list[Volume] = []
        for key, value in sorted(call.parameters.items()):
            if key not in _NOT_CONFIG:
                _set(pve, vm, key, value, created)
        disks.drop_reattached(vm)
        pve.state.save()
    pve.power.changed()


def _delete(pve: Pve, call: Call, vm: Vm, key: str) -> None:
    vm.pending.pop(key, None)
    if key not in vm.config:
        return
    if vm.config.get("protection") and is_drive(key):
        raise PveError(f"can't remove drive '{key}' - protection mode enabled")
    if key.startswith("unused") or (is_drive(key) and call.get("force") and not pve.power.running(vm.vmid)):
        _deallocate(pve, call, vm, key)
    elif pve.power.running(vm.vmid) and not hot_plug.is_hot_pluggable(key):
        vm.pending[key] = None
    else:
        text = str(vm.config.pop(key))
        if is_drive(key):
            disks.detach(pve.storages, vm, text)
            disks.drop_from_boot_order(vm, key)


def _deallocate(pve: Pve, call: Call, vm: Vm, key: str) -> None:
    """Remove a disk's entry, and delete its volume if the VM owns it (QemuServer::try_deallocate_drive)."""
    volid = disks.volume_ids(vm.config)[key]
    if vm.config.get("protection"):
        raise PveError(f"can't remove unused disk '{volid}' - protection mode enabled")
    volume = pve.state.volume(vm.node, volid)
    if volume and volume.vmid == vm.vmid:
        pve.access.require(call.user, f"/storage/{volume.storage}", "Datastore.AllocateSpace")
        if disks.is_used_elsewhere(vm, key):
            raise PveError(f"unable to delete '{volid}' - volume is still in use (snapshot?)")
        pve.storages.free(volume)
    del vm.config[key]
    disks.drop_from_boot_order(vm, key)


def _set(pve: Pve, vm: Vm, key: str, value: Value, created: list[Volume]) -> None:
    old = vm.config.get(key)
    if is_drive(key):
        disks.check_storage(pve.storages, str(value))
        new: Value = disks.provision(pve.storages, vm, str(value), created)
    else:
        new = _normalize(key, value)
    vm.pending.pop(key, None)
    if new == old:
        return
    if pve.power.running(vm.vmid) and not hot_plug.is_hot_pluggable(key, old, new):
        vm.pending[key] = new
        return
    vm.config[key] = new
    disks.drop_reattached(vm)  # the replaced disk takes the number that this frees
    if is_drive(key) and old is not None and Drive.parse(str(old)).file != Drive.parse(str(new)).file:
        disks.detach(pve.storages, vm, str(old))


@route("PUT", f"{ONE}/resize")
async def resize(pve: Pve, call: Call) -> str:
    """Grow a disk, in a task."""
    vm = vm_of(pve, call)
    text = str(call["size"])

    async def work(task: Task) -> None:
        async with pve.power.lock(vm.vmid):
            vm.check_lock()
            size, live = parse_size(text.removeprefix("+")), pve.power.running(vm.vmid)
            volume = pve.state.volume(vm.node, Drive.parse(str(vm.config.get(str(call["disk"]), ""))).file)
            # An unchanged size modifies neither the file nor the configuration (qemu-server, API2/Qemu.pm, resize_vm).
            if volume and size == (0 if text.startswith("+") else volume.size):
                return
            _require_not_open(pve, vm, str(call["disk"]), task)
            disks.resize(pve.storages, vm, str(call["disk"]), size, text.startswith("+"), live)
            await pve.power.resized(vm, str(call["disk"]))
            quorum.require_for_vm(pve.faults, vm)
            pve.state.save()

    return await pve.tasks.start(vm.node, "resize", str(vm.vmid), call.user, work)


def _require_not_open(pve: Pve, vm: Vm, disk: str, task: Task) -> None:
    """Fail the resize of a disk file that another VM has open, as `qemu-img` does when it finds the file locked."""
    volume = pve.state.volume(vm.node, Drive.parse(str(vm.config.get(disk, ""))).file)
    if volume and "/" in volume.name and not pve.power.running(vm.vmid) and is_in_use(pve, volume):
        path = f"/var/lib/vz/images/{volume.name}"
        task.log(f"qemu-img: Could not open '{path}': Failed to get \"write\" lock")
        raise TaskError(f"command '/usr/bin/qemu-img resize -f {volume.format} {path}' failed: exit code 1")


@route("PUT", f"{ONE}/cloudinit")
async def regenerate_cloudinit(pve: Pve, call: Call) -> None:
    """Regenerate the cloud-init drive. This only checks the lock, because the lab creates the seed at each start."""
    vm_of(pve, call).check_lock()
