"""Put the disks and the first-boot file of a restored VM back in order, without deleting a copy of its data.

Each step is one request, and is chosen from what Proxmox VE reports. A repair that was killed therefore continues when
it runs again.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.data_disk import ActualDisk, Condition, Config
from proxmox_swarm.proxmox.drives import BOOT_DISK, DATA_DISK, Drive, drives_of
from proxmox_swarm.proxmox.grants import grant
from proxmox_swarm.settings.model import DataDisk

#: The seconds that copying a disk to another storage may take.
COPY_TIMEOUT = 24 * 3600.0


def first_boot_file(config: Config) -> str:
    """Return the volume ID of the first-boot file that a VM reads at every start, or ""."""
    found = re.search(r"\buser=([^,]+)", str(config.get("cicustom", "")))
    return found[1] if found else ""


def predates_rebuild(client: Client, guest: Guest, config: Config, recorded_file: str) -> bool:
    """Return whether a VM names a first-boot file that a later rebuild has deleted. A failed rebuild keeps the file."""
    named = first_boot_file(config)
    if named in ("", recorded_file):
        return False
    files = client.read(f"nodes/{guest.host}/storage/{named.partition(':')[0]}/content", content="snippets")
    return all(file["volid"] != named for file in files)


@dataclass(frozen=True)
class RestoredVm:
    """A node's VM. ``timeout`` applies to each request except a copy. All methods raise ProxmoxError."""

    client: Client
    guest: Guest
    node: str
    stack: str
    timeout: float
    say: Callable[[str], None]

    def disk(self, data: DataDisk) -> ActualDisk:
        """Read the data disk's condition, after the tasks of a killed repair have ended."""
        ids = (self.guest.vm_id, data.holder_id)
        self._wait_for_tasks()
        return ActualDisk.of(*ids, {g.vm_id: self.client.config(g) for g in self.client.guests() if g.vm_id in ids})

    def require_repairable(self, data: DataDisk) -> ActualDisk:
        """Return the data disk, or raise for an obstacle that Proxmox VE would report only after the shutdown."""
        disk = self.disk(data)
        if disk.condition in (Condition.LOST, Condition.UNCLEAR):
            found = disk.finding(self.node, self.stack)
            raise ProxmoxError(f"{found.what}: {found.problem} → {found.fix}")
        if disk.condition is Condition.RESTORED and (obstacle := self._obstacle(data)):
            raise ProxmoxError(
                f"the data disk of {self.node} cannot be given to its holder VM: {obstacle}, then run this command again"
            )
        return disk

    def _obstacle(self, data: DataDisk) -> str:
        """Return what prevents a reassignment (qemu-server, API2/Qemu.pm, move_vm_disk), and its remedy."""
        guest, holder = self.guest, self.client.guest(data.holder_id)
        if holder and holder.host != guest.host:
            return f"{guest} and {holder} are on different hosts. Migrate VM {guest.vm_id} to {holder.host}"
        if holder and self.client.config(holder).get("protection"):
            return f"{holder} is protected. Run `qm set {holder.vm_id} --protection 0` on {holder.host}"
        if names := self.client.snapshots(guest):
            delete = " && ".join(f"qm delsnapshot {guest.vm_id} {name}" for name in names)
            return f"{guest} has snapshots. When you no longer need them, run `{delete}` on {guest.host}"
        if not self._may(data.datastore, "Datastore.AllocateSpace"):
            command = grant(f"/storage/{data.datastore}", user(), "SwarmDisks")
            return f"{user()} may not use the storage {data.datastore}. Run `{command}` on {guest.host}"
        return ""

    def repair_data_disk(self, data: DataDisk) -> ActualDisk:
        """Make the disk that the node uses the holder VM's disk, and return the result. The VM may be left stopped."""
        disk, holder = self.require_repairable(data), self.client.guest(data.holder_id)
        if holder is None:
            raise ProxmoxError(f"holder VM {data.holder_id} of {self.node} does not exist. Run this command again")
        if disk.condition is Condition.RESTORED and disk.used:
            self._hand_over(disk.used, holder, data, occupied=disk.held is not None)
            disk = self.disk(data)
        if disk.condition is Condition.DETACHED and disk.held:
            self._attach(disk, disk.held.volume)
            disk = self.disk(data)
        # This comes last: until then, the serial number on the holder's disk tells a second run which disk is the right one.
        if disk.condition is Condition.NOT_HELD and disk.used:
            self._set(holder, {BOOT_DISK: f"{disk.used.volume},backup=0,discard=on"})
            self.say(f"{self.node}: holder VM {holder.vm_id} has the data disk {disk.used.volume}")
        return self.disk(data)

    def move_to_declared_storage(self, data: DataDisk) -> None:
        """Move a data disk that was restored to another storage."""
        disk = self.disk(data)
        if disk.condition is Condition.RESTORED and disk.used and disk.used.storage != data.datastore:
            self._move(disk.used, data.datastore)

    def _hand_over(self, used: Drive, holder: Guest, data: DataDisk, *, occupied: bool) -> None:
        self._shut_down()
        self.move_to_declared_storage(data)
        if used.gib < data.size:  # `data` was raised after the backup
            self.client.resize_disk(self.guest, used.slot, data.size, timeout=self.timeout)
        if occupied:  # This only detaches the volume, which becomes an unused disk.
            self._set(holder, {"delete": BOOT_DISK})
        self.client.move_disk(
            self.guest, used.slot, {"target-vmid": holder.vm_id, "target-disk": BOOT_DISK}, timeout=self.timeout
        )

    def _attach(self, disk: ActualDisk, volume: str) -> None:
        self._shut_down()  # The node mounts the disk and starts dockerd when it boots.
        for drive in (disk.of_node or {}).values():
            if drive.volume == volume and drive.attached and drive.slot != DATA_DISK:
                self._set(self.guest, {"delete": drive.slot})
        self._set(self.guest, {DATA_DISK: f"{volume},discard=on,iothread=1,serial={disk.serial}"})
        self.say(f"{self.node}: attached the data disk {volume}")

    def repair_boot(self, datastore: str, recorded_file: str | None) -> None:
        """Move the boot disk to ``datastore`` if a refresh could not read it, and replace a deleted first-boot file."""
        self._wait_for_tasks()
        config = self.client.config(self.guest)
        boot = drives_of(config).get(BOOT_DISK)
        if boot and boot.storage != datastore and not self._may(boot.storage, "Datastore.Audit"):
            self._move(boot, datastore)
        if recorded_file and predates_rebuild(self.client, self.guest, config, recorded_file):
            self._set(self.guest, {"cicustom": f"user={recorded_file}"})
            self.say(f"{self.node}: the backup is older than the last rebuild, so the VM now uses {recorded_file}")

    def _move(self, drive: Drive, storage: str) -> None:
        """Move a disk. Proxmox VE frees the source only after a complete copy, and needs no privilege on its storage."""
        self._shut_down()
        self.say(f"{self.node}: moving {drive.volume} to the declared storage {storage}")
        self.client.move_disk(self.guest, drive.slot, {"storage": storage, "delete": 1}, timeout=COPY_TIMEOUT)

    def _wait_for_tasks(self) -> None:
        self.client.wait_for_tasks([self.guest.host], [self.guest.vm_id], timeout=self.timeout)

    def _shut_down(self) -> None:
        self.client.shut_down(self.guest, timeout=self.timeout)

    def _set(self, guest: Guest, options: dict[str, str]) -> None:
        self.client.set_options(guest, options, timeout=self.timeout)

    def _may(self, storage: str, privilege: str) -> bool:
        path = f"/storage/{storage}"
        return privilege in ((self.client.read("access/permissions", path=path) or {}).get(path) or {})
