"""Create or find the volumes for a VM's drives: new, imported and existing disks, and the cloud-init drive."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.state import Value, Vm, Volume
from proxmox_swarm.lab.pve.storage.storages import Storages, StoredFile
from proxmox_swarm.lab.pve.vms.properties import GIB, MIB, Drive, is_drive, print_size

_CLOUDINIT_SIZE = 4 * MIB


def check_storage(storages: Storages, text: str) -> None:
    """Check that a drive's storage exists and can store a new disk, as Proxmox VE does before it starts a task."""
    drive = Drive.parse(text)
    if drive.storage is not None and drive.file not in {"none", "cdrom"}:
        found = storages.definition(drive.storage)
        if drive.requested_gib is not None and "images" not in found.content:
            raise parameter_error({"storage": f"storage '{found.name}' does not support vm images"})
    if source := drive.options.get("import-from"):
        storages.definition(source.partition(":")[0])


def provision(storages: Storages, vm: Vm, text: str, created: list[Volume]) -> str:
    """Create a drive's volume if necessary, and return the drive string to store. New volumes go into ``created``."""
    drive = Drive.parse(text)
    if drive.is_cloudinit:
        return _cloudinit(storages, vm, drive, created)
    if drive.is_cdrom:
        drive.file = "none" if drive.file == "cdrom" else drive.file
        drive.options["media"] = "cdrom"
        return drive.print()
    if source := drive.options.pop("import-from", None):
        volume = _import(storages, vm, drive, source)
        created.append(volume)
    elif (gib := drive.requested_gib) is not None:
        volume = storages.allocate(vm.node, str(drive.storage), vm.vmid, int(gib * GIB))
        created.append(volume)
    else:
        found = storages.state.volume(vm.node, drive.file)
        if found is None:
            raise PveError(f"volume '{drive.file}' does not exist")
        volume = found
    drive.options.pop("format", None)
    drive.file = volume.volid
    drive.options["size"] = print_size(volume.size)
    return drive.print()


def _cloudinit(storages: Storages, vm: Vm, drive: Drive, created: list[Volume]) -> str:
    if drive.file.endswith(":cloudinit"):
        created.append(storages.allocate(vm.node, str(drive.storage), vm.vmid, _CLOUDINIT_SIZE, suffix="cloudinit"))
        drive.file = created[-1].volid
    return f"{drive.file},media=cdrom"


def _import(storages: Storages, vm: Vm, drive: Drive, source: str) -> Volume:
    found = storages.file(vm.node, source)
    if found is None:
        raise PveError(f"cannot import from '{source}' - could not get size of {source}")
    size = found.path.stat().st_size
    return storages.allocate(vm.node, str(drive.storage), vm.vmid, size, image=_image(found))


def _image(file: StoredFile) -> Path:
    """Return the target of a storage file's link, which stays usable after the file is removed from the storage."""
    return file.path.resolve()


def detach(storages: Storages, vm: Vm, text: str) -> None:
    """Detach a drive: delete a cloud-init image, or keep a disk that the VM owns as ``unusedN``."""
    drive = Drive.parse(text)
    volume = storages.state.volume(vm.node, drive.file)
    if volume is None or volume.vmid != vm.vmid:
        return
    if drive.is_cloudinit:
        storages.free(volume)
        return
    add_unused(vm, volume.volid)


def volume_ids(config: Mapping[str, Value]) -> dict[str, str]:
    """Return the volume id of each drive and each unused disk of a configuration."""
    return {k: Drive.parse(str(v)).file for k, v in config.items() if is_drive(k) or k.startswith("unused")}


def attached(storages: Storages, node: str, config: Mapping[str, Value]) -> dict[str, Volume]:
    """Return the volume of each drive except CD-ROMs, whichever VM owns it. Raises PveError if one is missing."""
    volumes = {}
    for key, value in sorted(config.items()):
        if is_drive(key) and not (drive := Drive.parse(str(value))).is_cdrom:
            if (volume := storages.state.volume(node, drive.file)) is None:
                raise PveError(f"volume '{drive.file}' does not exist")
            volumes[key] = volume
    return volumes


def add_unused(vm: Vm, volid: str) -> None:
    """List a volume as ``unusedN``, unless the VM already refers to it (AbstractConfig::add_unused_volume)."""
    if volid not in volume_ids(vm.wanted()).values():
        number = next(n for n in range(256) if f"unused{n}" not in vm.wanted())
        vm.config[f"unused{number}"] = volid


def drop_reattached(vm: Vm) -> None:
    """Remove the ``unusedN`` entries of volumes that are attached again (QemuServer::write_vm_config)."""
    used = {volid for key, volid in volume_ids(vm.wanted()).items() if is_drive(key)}
    vm.config = {k: v for k, v in vm.config.items() if not (k.startswith("unused") and v in used)}


def is_used_elsewhere(vm: Vm, key: str) -> bool:
    """Return whether a snapshot or another drive has the volume of ``key`` (QemuServer::Drive::is_volume_in_use)."""
    others = volume_ids(vm.config)
    volid = others.pop(key)
    return any(volid in ids.values() for ids in (others, *map(volume_ids, vm.snapshots.values())))


def drop_from_boot_order(vm: Vm, key: str) -> None:
    """Remove a drive from the boot order, as detaching or reassigning it does (API2::Qemu, update_vm_api)."""
    order = str(vm.config.get("boot", "")).removeprefix("order=").split(";")
    if key in order:
        order.remove(key)
        vm.config["boot"] = f"order={';'.join(order)}" if order else " "


def resize(storages: Storages, vm: Vm, name: str, size: int, relative: bool, live: bool) -> None:
    """Grow a drive. Raises PveError if the drive does not exist or would shrink."""
    if name not in vm.config:
        raise PveError(f"disk '{name}' does not exist")
    drive = Drive.parse(str(vm.config[name]))
    if drive.is_cdrom:
        raise PveError("you can't resize a cdrom")
    volume = storages.state.volume(vm.node, drive.file)
    if volume is None:
        raise PveError(f"volume '{drive.file}' does not exist")
    new_size = volume.size + size if relative else size
    if new_size < volume.size:
        raise PveError("shrinking disks is not supported")
    if new_size > volume.size:
        storages.grow(volume, new_size, live)
    drive.options["size"] = print_size(volume.size)
    vm.config[name] = drive.print()
