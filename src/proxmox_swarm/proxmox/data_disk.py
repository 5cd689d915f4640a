"""Grows a data disk through the node's running VM.

The disk belongs to another VM, which is never started. Through that one, a disk in a file cannot grow while the node has it
open, and any other shows its new size only after a power cycle (qemu-server, Blockdev.pm, resize).
"""

from __future__ import annotations

import re

from proxmox_swarm.proxmox.api.client import GIB, Client
from proxmox_swarm.proxmox.ownership import Inventory

#: Seconds for a backup to release the VM, and again for the resize.
TIMEOUT = 300.0
UNITS = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": GIB, "T": GIB << 10}


def grow(client: Client, found: Inventory, vm_id: int, holder_id: int, gib: int) -> bool:
    """Grow the disk of VM ``holder_id`` that VM ``vm_id`` is running with; whether there was a smaller one.

    The owner's own resize then only records the size. Raises ProxmoxError.
    """
    guest = found.by_id(vm_id)
    if guest is None:
        return False
    for name, drive in found.configs.get(vm_id, {}).items():
        size = re.fullmatch(rf"[^,]*\bvm-{holder_id}-disk-.*\bsize=(\d+)([KMGT]?)(,.*)?", str(drive))
        if size and int(size[1]) * UNITS[size[2]] < gib * GIB and client.status(guest)["status"] == "running":
            client.resize_disk(guest, name, gib, timeout=TIMEOUT)
            return True
    return False
