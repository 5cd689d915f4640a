"""Choose the hosts for managers and workers, and the storages for disks and files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox.doctor import CLOUD_IMAGE_GIB
from proxmox_swarm.proxmox.storage_types import FILE_SERVER_TYPES, LOCAL_FILE_TYPES, can_hold
from proxmox_swarm.proxmox.survey import Host, Storage
from proxmox_swarm.settings import schema

#: Memory in GiB: the preferred amount for a manager, and the minimum and maximum for any node.
_MANAGER_MEMORY, _MIN_MEMORY, _MAX_MEMORY = 4, 2, 16
#: The fraction of a host's free memory that its nodes may use in total.
_MEMORY_SHARE = 0.75
#: The default size of a boot disk, in GiB.
_DISK_SIZE = int(schema.Pool.model_fields["boot"].default)
#: The range of proposed data disks, in GiB. A disk can grow later, but cannot shrink.
_MIN_DATA, _MAX_DATA = 5, 50
#: The fraction of a storage's free space that larger data disks may fill. Snapshots need the rest.
_SPACE_SHARE = 0.75
_FILES = frozenset({"import", "snippets"})


@dataclass(frozen=True)
class Place:
    """A Proxmox VE host that can run nodes: its storages, and its memory and disk space for nodes in GiB."""

    host: Host
    datastore: str
    files: str
    memory: float
    space: float

    @property
    def disks(self) -> int:
        """The number of nodes whose disks fit, at their smallest size."""
        return int(self.space // _DISK_SIZE)


@dataclass(frozen=True)
class Layout:
    """The hosts of the managers and of the workers, in order. Memory is in GiB."""

    managers: tuple[Place, ...]
    manager_memory: int
    workers: tuple[Place, ...]


def places(hosts: Sequence[Host]) -> tuple[list[Place], dict[str, str]]:
    """Return the hosts that can run nodes, and the reason for each skipped host by its name.

    If all hosts are low on memory, none is skipped for that reason: the ZFS cache counts as used, but can be released.
    """
    found: list[Place] = []
    skipped: dict[str, str] = {}
    for host in hosts:
        datastore, files = _datastore(host, len(hosts)), _files(host, len(hosts))
        if isinstance(datastore, str):
            skipped[host.name] = datastore
        elif isinstance(files, str):
            skipped[host.name] = files
        else:
            space = _free_space(datastore, len(hosts))
            found.append(Place(host, datastore.name, files.name, host.free * _MEMORY_SHARE, space))
    if sufficient := [place for place in found if place.memory >= _MIN_MEMORY]:
        for place in found:
            if place not in sufficient:
                skipped[place.host.name] = (
                    f"only {place.host.free:.1f} GiB of memory is free. A node needs {_MIN_MEMORY} GiB, and nodes may "
                    "use at most three quarters of the free memory"
                )
    return sufficient or found, skipped


def _free_space(storage: Storage, hosts: int) -> float:
    """Return a storage's free GiB per host. The space of a shared storage is divided among the hosts."""
    return storage.free / hosts if storage.shared else storage.free


def _datastore(host: Host, hosts: int) -> Storage | str:
    """Return the best storage for VM disks, preferring one that already accepts them, or a message if none fits."""

    def fitness(storage: Storage) -> tuple[bool, int, int, float]:
        kind = 0 if storage.type in FILE_SERVER_TYPES else 1 if storage.type in LOCAL_FILE_TYPES else 2
        return "images" in storage.content, min(int(_free_space(storage, hosts) // _DISK_SIZE), 2), kind, storage.free

    found = [storage for storage in host.storages if can_hold(storage.type, storage.content, {"images"})]
    sufficient = [storage for storage in found if _free_space(storage, hosts) >= _DISK_SIZE]
    if not sufficient:
        return (
            f"no storage for VM disks has {_DISK_SIZE} GiB free: {_listed(found)}. Free up space, or add a storage "
            "under Datacenter > Storage"
        )
    return max(sufficient, key=fitness)


def _files(host: Host, hosts: int) -> Storage | str:
    """Return the best storage for the image and first-boot files, or a message if none fits.

    A local storage is preferred, because each host downloads its own image.
    """

    def fitness(storage: Storage) -> tuple[bool, int, bool, float]:
        is_own = not storage.shared or hosts == 1
        return is_own, len(storage.content & _FILES), storage.name == "local", storage.free

    found = [storage for storage in host.storages if can_hold(storage.type, storage.content, _FILES)]
    sufficient = [storage for storage in found if storage.free >= CLOUD_IMAGE_GIB]
    if not sufficient:
        return (
            f"no storage for the cloud image has {CLOUD_IMAGE_GIB} GiB free: {_listed(found)}. The image needs a "
            "file-based storage such as `local`. Free up space on it, or enable it with `pvesm set local --disable 0`"
        )
    return max(sufficient, key=fitness)


def _listed(storages: Iterable[Storage]) -> str:
    return ", ".join(f"{storage.name} {storage.free:.0f} GiB" for storage in storages) or "no suitable storage exists"


def layout(found: Sequence[Place]) -> Layout:
    """Choose hosts for three managers (one with fewer than three hosts), and for workers with the most memory in total.

    Raises CommandError if there is no host.
    """
    if not found:
        raise CommandError("no Proxmox VE host can run a node, for the reasons above. Nothing was written or changed")
    count = 3 if len(found) >= 3 else 1
    best = sorted(found, key=lambda place: place.memory, reverse=True)[:count]
    memory = max(_MIN_MEMORY, int(min(_MANAGER_MEMORY, *(place.memory for place in best))))
    remaining = {
        place.host.name: (place.memory - memory, place.disks - 1) if place in best else (place.memory, place.disks)
        for place in found
    }
    candidates = [
        place for place in found if remaining[place.host.name][0] >= _MIN_MEMORY and remaining[place.host.name][1] >= 1
    ]
    candidates.sort(key=lambda place: remaining[place.host.name][0], reverse=True)
    # All workers get the same memory, so including a small host would shrink the workers on the large hosts.
    used = [
        (index + 1) * min(_MAX_MEMORY, int(remaining[place.host.name][0])) for index, place in enumerate(candidates)
    ]
    workers = candidates[: len(used) - used[::-1].index(max(used))] if used else []
    return Layout(
        tuple(place for place in found if place in best), memory, tuple(place for place in found if place in workers)
    )


def worker_memory(chosen: Layout, workers: int) -> int:
    """Return the GiB per worker that every host can provide, but at least the minimum for a node."""
    return max(_MIN_MEMORY, min([_MAX_MEMORY, *(int(free / count) for _, free, count in _shares(chosen, workers))]))


def disk_sizes(chosen: Layout, workers: int) -> dict[str, int]:
    """Return the disk settings of every node. Managers get a data disk too, because they also run applications.

    Where space is short, the data disk takes a part of the default boot disk, so it never reduces the number of nodes.
    """
    nodes = Counter(chosen.managers) + Counter({place: count for place, _, count in _shares(chosen, workers)})
    spare = int(min(place.space / count for place, count in nodes.items()) * _SPACE_SHARE) - _DISK_SIZE
    if spare < _MIN_DATA:
        return {"boot": _DISK_SIZE - _MIN_DATA, "data": _MIN_DATA}
    return {"data": min(spare, _MAX_DATA)}


def overcommitted(chosen: Layout, workers: int, memory: float) -> list[str]:
    """Return a warning for each host that has less free memory or disk space than its nodes need."""
    warnings = []
    shares = {place.host.name: count for place, _, count in _shares(chosen, workers)}
    for place in dict.fromkeys((*chosen.managers, *worker_hosts(chosen))):
        is_manager, count = place in chosen.managers, shares.get(place.host.name, 0)
        needed = is_manager * chosen.manager_memory + count * memory
        if needed > place.memory:
            warnings.append(
                f"{place.host.name} has {place.host.free:.0f} GiB of memory free, and its nodes need {needed:g} GiB"
            )
        if is_manager + count > place.disks:
            warnings.append(
                f"{place.datastore} on {place.host.name} has space for "
                f"{counted(place.disks, 'disk')} of {_DISK_SIZE} GiB"
            )
    return warnings


def _shares(chosen: Layout, workers: int) -> list[tuple[Place, float, int]]:
    """Return each host that gets workers, with its memory for workers and its number of workers."""
    hosts_in_order = worker_hosts(chosen)
    return [
        (
            place,
            place.memory - chosen.manager_memory * (place in chosen.managers),
            workers // len(hosts_in_order) + (index < workers % len(hosts_in_order)),
        )
        for index, place in enumerate(hosts_in_order[:workers])
    ]


def worker_hosts(chosen: Layout) -> tuple[Place, ...]:
    """Return the hosts for workers. If no host has room for a worker, return the managers' hosts."""
    return chosen.workers or chosen.managers
