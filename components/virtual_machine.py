"""The public import path of ``VirtualMachine``, ``VirtualMachineArgs`` and their constants."""

from proxmox_swarm.components.machines.proxmox.virtual_machine import (
    MANUAL_OPTIONS,
    NO_CDROM,
    OWN_DISKS,
    VirtualMachine,
    VirtualMachineArgs,
)
from proxmox_swarm.proxmox.drives import BOOT_DISK, DATA_DISK

#: The former name of ``MANUAL_OPTIONS``.
BY_HAND = MANUAL_OPTIONS

__all__ = ["BOOT_DISK", "BY_HAND", "DATA_DISK", "NO_CDROM", "OWN_DISKS", "VirtualMachine", "VirtualMachineArgs"]
