"""The actual condition of a node's data disk in Proxmox VE.

The disk belongs to the holder VM, and the node's VM has it attached. Proxmox VE does not know that the two VMs belong
together, so a restore, a move or a deletion changes only one of them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.api.client import Client
from proxmox_swarm.proxmox.drives import BOOT_DISK, DATA_DISK, Drive, drives_of
from proxmox_swarm.proxmox.ownership import Inventory

#: The timeout in seconds for a backup to unlock the VM, and separately for the resize.
TIMEOUT = 300.0
PAGE = "disaster-recovery#restore-a-vm"
Config = Mapping[str, Any]


class Condition(Enum):
    """How the disk that a node uses relates to the disk that its next VM would get."""

    #: They are the same, or the disk waits in the holder VM for the node's next VM.
    IN_ORDER = auto()
    #: There is no holder VM, and the node's VM names no data disk.
    ABSENT = auto()
    #: The node's VM owns its disk, as after a restore (qemu-server, restore_allocate_devices) or *Move Storage*.
    RESTORED = auto()
    #: The node uses a volume of the holder VM that the holder has not attached as declared. A restore of the holder
    #: VM has that result, because its backup excludes the disk (qemu-server, restore_update_config_line).
    NOT_HELD = auto()
    #: The holder VM has the disk, and the node's VM has not attached it in its slot, with its serial number.
    DETACHED = auto()
    #: The disk was deleted.
    LOST = auto()
    #: Only the user can know which volume has the data.
    UNCLEAR = auto()


@dataclass(frozen=True)
class ActualDisk:
    """A node's data disk, as the disks of its two VMs show it. They are None for a VM that does not exist."""

    vm_id: int
    holder_id: int
    of_node: Mapping[str, Drive] | None
    of_holder: Mapping[str, Drive] | None

    @staticmethod
    def of(vm_id: int, holder_id: int, configs: Mapping[int, Config]) -> ActualDisk:
        """Return the disk, given the configurations of the VMs that exist."""
        node, holder = (drives_of(configs[id_]) if id_ in configs else None for id_ in (vm_id, holder_id))
        return ActualDisk(vm_id, holder_id, node, holder)

    @property
    def serial(self) -> str:
        """The serial number by which the node finds the disk."""
        return f"data-{self.holder_id}"

    @property
    def held(self) -> Drive | None:
        """The disk that a rebuilt node would get."""
        return (self.of_holder or {}).get(BOOT_DISK)

    @property
    def used(self) -> Drive | None:
        """The disk that the node mounts."""
        return next(iter(self._with_serial), None)

    @property
    def handed_over(self) -> bool:
        """Whether the holder's disk still has the node's options, which a reassignment takes along."""
        return self.held is not None and self.held.options.get("serial") == self.serial

    @property
    def spares(self) -> list[str]:
        """The holder VM's unused volumes, such as the disk from before a restore."""
        return [drive.volume for drive in (self.of_holder or {}).values() if not drive.attached]

    @property
    def condition(self) -> Condition:
        """The disk's condition. Where the two VMs disagree, the disk that the node mounts has the data."""
        used, held = self.used, self.held
        if used is None:
            return self._condition_without_used
        if len(self._with_serial) > 1 or (used.slot != DATA_DISK and DATA_DISK in (self.of_node or {})):
            return Condition.UNCLEAR
        if used.owner == self.vm_id:
            return Condition.RESTORED
        if held is not None and used.volume == held.volume:
            in_slot = Condition.NOT_HELD if self.handed_over else Condition.IN_ORDER
            return in_slot if used.slot == DATA_DISK else Condition.DETACHED
        if used.volume in self.spares:
            return Condition.NOT_HELD
        return Condition.LOST if used.owner == self.holder_id and not self.of_holder else Condition.UNCLEAR

    @property
    def _condition_without_used(self) -> Condition:
        if self.of_holder is None:
            return Condition.ABSENT
        if self.held is None:
            return Condition.UNCLEAR if self._candidates else Condition.LOST
        if self.of_node is None:
            return Condition.IN_ORDER
        others = [drive for drive in self._suspects if drive.volume != self.held.volume]
        unclear = any(drive.attached or not self.handed_over for drive in others)
        return Condition.UNCLEAR if unclear else Condition.DETACHED

    @property
    def _with_serial(self) -> list[Drive]:
        return [drive for drive in (self.of_node or {}).values() if drive.options.get("serial") == self.serial]

    @property
    def _suspects(self) -> list[Drive]:
        """The node's disks that may be a restored data disk. A disk loses its serial number when it is detached."""
        return [drive for drive in (self.of_node or {}).values() if drive.slot == DATA_DISK or not drive.attached]

    @property
    def _candidates(self) -> list[str]:
        drives = [*self._with_serial, *self._suspects, *(self.of_holder or {}).values()]
        return sorted({drive.volume for drive in drives})

    def finding(self, node: str, stack: str) -> Finding:
        """Describe the condition, and a way out that deletes no data."""
        subject, repair = f"data disk of {node}", f"`{repair_command(stack, node)}`"
        used, held = (drive.volume if drive else "" for drive in (self.used, self.held))
        match self.condition:
            case Condition.RESTORED:
                problem = (
                    f"{used} belongs to VM {self.vm_id} instead of holder VM {self.holder_id}, as after a restore from a "
                    "backup, so it would be deleted with the node's VM"
                )
                fix = f"run {repair}, which gives this disk to the holder VM" + (
                    f" and also keeps {held}" if held else ""
                )
            case Condition.NOT_HELD:
                problem = f"the node uses {used}, but holder VM {self.holder_id} does not have it attached as declared"
                fix = f"run {repair}, which attaches it there and deletes nothing"
            case Condition.DETACHED:
                problem = f"{held} is not attached to VM {self.vm_id} as {DATA_DISK} with the serial {self.serial}"
                fix = f"run {repair}, which attaches it and restarts the VM"
            case Condition.UNCLEAR:
                problem = f"the VMs do not show which volume has the node's data: {', '.join(self._candidates)}"
                attach = (
                    f"qm set {self.holder_id} --{BOOT_DISK} VOLUME,backup=0,discard=on"
                    if self.of_node is None
                    else f"qm set {self.vm_id} --{DATA_DISK} VOLUME,serial={self.serial}"
                )
                then = f"`{hints.up(stack)}`" if self.of_node is None else repair
                fix = f"attach the right one with `{attach}`, then run {then}. See {manual.page(PAGE)}"
            case Condition.LOST:
                return self.loss(node, stack)
            case _:
                return Finding(subject)
        return Finding(subject, problem, fix)

    def loss(self, node: str, stack: str) -> Finding:
        """Describe a disk that was deleted."""
        gone = "no longer exists" if self.of_holder is None else "has no disk"
        first = "" if self.of_holder is None else f"delete the empty holder VM (`qm destroy {self.holder_id}`) and "
        return Finding(
            f"data disk of {node}",
            f"holder VM {self.holder_id} {gone}, so the disk and all its volumes are gone",
            f"restore VM {self.vm_id} from a backup, then run `{repair_command(stack, node)}`. Without a backup, {first}"
            "raise the node's `generation`, which rebuilds it with an empty data disk",
        )


def repair_command(stack: str, node: str) -> str:
    """Return the command that brings a node back under management."""
    return hints.command(stack, "repair", "--node", node)


def holder_named_in(config: Config) -> int | None:
    """Return the ID of the holder VM in the serial number of a node's data disk, or None if it has no such disk."""
    serials = (re.fullmatch(r"data-(\d+)", drive.options.get("serial", "")) for drive in drives_of(config).values())
    return next((int(found[1]) for found in serials if found), None)


def grow(client: Client, inventory: Inventory, vm_id: int, holder_id: int, gib: int) -> bool:
    """Grow the disk of holder VM ``holder_id`` through the running VM ``vm_id``, and return whether it was resized.

    Resized through the holder, a file-based disk cannot grow while the node has it open, and any other disk shows its
    new size only after a power cycle (qemu-server, Blockdev.pm, resize). The later resize of the holder VM only records
    the size. Raises ProxmoxError.
    """
    guest, used = inventory.by_id(vm_id), ActualDisk.of(vm_id, holder_id, inventory.configs).used
    if guest is None or used is None or used.gib >= gib or client.status(guest)["status"] != "running":
        return False
    client.resize_disk(guest, used.slot, gib, timeout=TIMEOUT)
    return True
