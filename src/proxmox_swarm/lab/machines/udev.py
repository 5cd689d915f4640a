"""Emulate udev's links and database for data disks, because container machines do not run udev.

Follows Debian 13's 60-persistent-storage.rules: links in /dev/disk/by-id and /dev/disk/by-uuid, and the database in
/run/udev/data, from which lsblk takes SERIAL and UUID. The devices are loop devices, so sysfs has no SCSI attributes.
"""

import asyncio
import os
import shutil
import uuid
from pathlib import Path

from proxmox_swarm.common import atomic
from proxmox_swarm.lab.machines.spec import MachineSpec

MODEL = "0QEMU_QEMU_HARDDISK"
POLL = 0.2


def device_id(index: int, serial: str | None, pve_version: str) -> str:
    """Return the device id that QEMU reports on VPD page 0x83 for data disk ``index``. The serial is on page 0x80.

    Version 9 always passes ``device_id=drive-scsiN`` (qemu-server 46d1225e). Without it QEMU uses the serial, if any.
    """
    return serial if serial and pve_version == "8.4" else f"drive-scsi{index + 1}"


def file_system(device: Path) -> tuple[str, str] | None:
    """Return the type and UUID from the device's ext4 or xfs superblock, or None if it has neither."""
    with device.open("rb") as disk:
        head = disk.read(2048)
    if head[:4] == b"XFSB":
        return "xfs", str(uuid.UUID(bytes=head[32:48]))
    if head[0x438:0x43A] == b"\x53\xef":
        return "ext4", str(uuid.UUID(bytes=head[0x468:0x478]))
    return None


class Udev:
    """The udev links and database of one boot, kept in ``directory``. ``devices`` are the machine's data disks."""

    def __init__(self, directory: Path, spec: MachineSpec, devices: list[Path]) -> None:
        self._links, self._data = directory / "disk", directory / "data"
        self._spec, self._devices = spec, devices
        self._file_systems: dict[Path, tuple[str, str]] = {}
        shutil.rmtree(directory, ignore_errors=True)
        for folder in (self._links, self._links / "by-id", self._links / "by-uuid", self._data):
            folder.mkdir(parents=True)
            folder.chmod(0o755)
        for index, device in enumerate(devices):
            self._publish(index, device)
        self.scan()

    @property
    def binds(self) -> list[tuple[Path, Path]]:
        """The directories to bind-mount in the machine, as (source, target) pairs."""
        return [(self._links, Path("/dev/disk")), (self._data, Path("/run/udev/data"))]

    async def watch(self) -> None:
        """Publish new file systems until cancelled, as udev does when mkfs closes a disk."""
        while True:
            await asyncio.sleep(POLL)
            self.scan()

    def scan(self) -> None:
        """Publish each file system that is new since the last scan."""
        for index, device in enumerate(self._devices):
            current, previous = file_system(device), self._file_systems.get(device)
            if current and current != previous:
                if previous and previous[1] != current[1]:
                    (self._links / "by-uuid" / previous[1]).unlink(missing_ok=True)
                self._file_systems[device] = current
                self._publish(index, device)

    def _publish(self, index: int, device: Path) -> None:
        serial = self._spec.disks[index].serial
        short = device_id(index, serial, self._spec.pve_version)
        links = [f"by-id/scsi-{MODEL}_{short}"]
        properties = {"ID_BUS": "scsi", "ID_SERIAL": f"{MODEL}_{short}", "ID_SERIAL_SHORT": short}
        if serial:
            properties["ID_SCSI_SERIAL"] = serial
        if device in self._file_systems:
            kind, name = self._file_systems[device]
            properties |= {"ID_FS_TYPE": kind, "ID_FS_UUID": name, "ID_FS_UUID_ENC": name}
            links.append(f"by-uuid/{name}")
        lines = [*(f"S:disk/{link}" for link in links), "I:1", *(f"E:{k}={v}" for k, v in properties.items()), "V:1"]
        number = device.stat().st_rdev
        entry = self._data / f"b{os.major(number)}:{os.minor(number)}"
        atomic.write(entry, "\n".join(lines) + "\n", mode=0o644, durable=False)
        target = Path(f"../../{device.name}")
        for path in (self._links / link for link in links):
            # A link that is correct stays, because the machine may be mounting the disk right now.
            if not (path.is_symlink() and path.readlink() == target):
                path.unlink(missing_ok=True)
                path.symlink_to(target)
