"""The disks in a VM's configuration."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

#: The slots of a node's VM. A holder VM has the data disk in ``BOOT_DISK``.
BOOT_DISK, DATA_DISK = "scsi0", "scsi1"
DISK = re.compile(r"(scsi|virtio|sata|ide)\d+")
UNUSED = re.compile(r"unused\d+")
_GIB_PER_UNIT = {"": 2.0**-30, "K": 2.0**-20, "M": 2.0**-10, "G": 1.0, "T": 1024.0}


@dataclass(frozen=True)
class Drive:
    """An entry such as ``scsi1: tank:vm-4700-disk-0,serial=data-4700,size=20G``."""

    slot: str
    volume: str
    options: Mapping[str, str]

    @property
    def storage(self) -> str:
        """The storage that has the volume."""
        return self.volume.partition(":")[0]

    @property
    def owner(self) -> int | None:
        """The ID of the VM with which Proxmox VE deletes the volume."""
        found = re.search(r"[:/]vm-(\d+)-[^/]*$", self.volume)
        return int(found[1]) if found else None

    @property
    def attached(self) -> bool:
        """Whether the guest sees the disk."""
        return not UNUSED.fullmatch(self.slot)

    @property
    def gib(self) -> float:
        """The size that this VM has recorded, or 0. Another VM may have grown the volume since."""
        found = re.fullmatch(r"([\d.]+)([KMGT]?)", self.options.get("size", ""))
        return float(found[1]) * _GIB_PER_UNIT[found[2]] if found else 0.0


def drives_of(config: Mapping[str, Any]) -> dict[str, Drive]:
    """Return a VM's attached and unused disks by slot, without CD-ROM and cloud-init drives."""
    drives = {}
    for slot, text in sorted(config.items()):
        if DISK.fullmatch(slot) or UNUSED.fullmatch(slot):
            pairs = (part.rpartition("=") for part in str(text).split(","))
            options = {key or "file": value for key, _, value in pairs}
            if options.get("media") != "cdrom":
                drives[slot] = Drive(slot, options.pop("file", ""), options)
    return drives
