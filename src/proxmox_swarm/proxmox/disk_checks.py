"""Compare the disks of a stack's VMs with the settings, for the preview and for `doctor`."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import replication
from proxmox_swarm.proxmox.api.client import Client, Guest
from proxmox_swarm.proxmox.data_disk import ActualDisk, Condition, Config
from proxmox_swarm.proxmox.drives import BOOT_DISK, Drive, drives_of
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.settings.model import Node, Settings


@dataclass(frozen=True)
class NodeDisks:
    """A node in Proxmox VE. ``guest`` is None if its VM does not exist, and ``data`` if it declares no data disk."""

    node: Node
    guest: Guest | None
    config: Config
    data: ActualDisk | None

    def oversized_boot(self) -> Finding | None:
        """Report a boot disk that is larger than declared."""
        return self._oversized("boot", drives_of(self.config).get(BOOT_DISK), self.node.boot)

    def oversized_data(self) -> Finding | None:
        """Report a data disk that is larger than declared. That is a warning if `up` would not resize the holder's disk."""
        if self.data is None or self.node.data is None or (held := self.data.held) is None:
            return None
        found = self._oversized("data", max(held, self.data.used or held, key=lambda d: d.gib), self.node.data.size)
        return found and replace(found, warning=int(held.gib) == self.node.data.size)

    def _oversized(self, key: str, drive: Drive | None, declared: int) -> Finding | None:
        if drive is None or int(drive.gib) <= declared:  # the provider also ignores fractions of a GiB
            return None
        return Finding(
            f"{key} disk of {self.node.name}",
            f"has {drive.gib:g} GiB, but `{key}` is {declared}, and a disk cannot shrink",
            f"set `{key}: {math.ceil(drive.gib)}` for {self.node.name}",
        )


def read(settings: Settings, client: Client, offline: Collection[str]) -> list[NodeDisks]:
    """Read the nodes, except those that are imported, are on ``offline`` hosts, or share an ID with a foreign VM."""
    client.require_all_guests_visible()  # a hidden holder VM must not count as deleted
    guests = {guest.vm_id: guest for guest in client.guests()}

    def of_node(node: Node) -> NodeDisks | None:
        own = [guests[vm_id] for vm_id in (node.vm_id, node.holder_id) if vm_id in guests]
        if node.adopted or any(guest.host in offline for guest in own):
            return None
        configs = {guest.vm_id: client.config(guest) for guest in own}
        markers = [Marker.find(str(config.get("description", ""))) for config in configs.values()]
        if any(marker is None or marker.tag != settings.marker for marker in markers):
            return None
        data = ActualDisk.of(node.vm_id, node.data.holder_id, configs) if node.data else None
        return NodeDisks(node, guests.get(node.vm_id), configs.get(node.vm_id, {}), data)

    with ThreadPoolExecutor(8) as pool:
        return list(filter(None, pool.map(of_node, settings.vms.values())))


def examine(settings: Settings, client: Client, offline: Collection[str]) -> Iterator[Finding]:
    """Yield the findings of `doctor`. Raises ProxmoxError."""
    jobs = replication.jobs(client.read)
    for found in read(settings, client, offline):
        yield from filter(None, [found.oversized_boot(), found.oversized_data()])
        name, disk = found.node.name, found.data
        if disk is None or disk.condition is Condition.ABSENT:
            continue
        yield disk.finding(name, settings.stack)
        if disk.condition is Condition.IN_ORDER:
            yield from _unreplicated(name, disk, jobs, client)
            if disk.spares:
                yield Finding(f"holder VM {disk.holder_id} of {name} also keeps the unused {', '.join(disk.spares)}")


def _unreplicated(name: str, disk: ActualDisk, jobs: Sequence[replication.Job], client: Client) -> Iterator[Finding]:
    """Warn of each job that omits the data disk. A job skips the disks of other owners (qemu-server, QemuConfig.pm)."""
    of_holder = [job for job in jobs if job.vm_id == disk.holder_id]
    lacking = [job for job in jobs if job.vm_id == disk.vm_id and job.target not in {j.target for j in of_holder}]
    if not lacking or disk.held is None:
        return
    storages = [s for s in client.read("cluster/resources", type="storage") if s["storage"] == disk.held.storage]
    if any(storage.get("shared") for storage in storages):
        return
    on_zfs = any(storage.get("plugintype") == "zfspool" for storage in storages)
    for number, job in enumerate(lacking, max((job.number + 1 for job in of_holder), default=0)):
        yield Finding(
            f"replication of {name}",
            f"its job to {job.target} does not copy the data disk, which belongs to holder VM {disk.holder_id}",
            replace(job, vm_id=disk.holder_id, number=number).create
            if on_zfs
            else f"back up VM {disk.vm_id}: only ZFS can be replicated, and the data disk is on {disk.held.storage}",
            warning=True,
        )
