"""Choose the hosts for managers and workers, and the storages for disks and files."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.doctor import IMAGE
from proxmox_swarm.proxmox.storage_types import OF_FILES, ON_FILE_SERVERS, can_hold
from proxmox_swarm.proxmox.survey import Host, Storage
from proxmox_swarm.settings import schema

#: GiB of memory: what a manager is to have, and the least and most for any node.
_MANAGER, _LEAST, _MOST = 4, 2, 16
#: Of a host's free memory, what nodes may have together.
_SHARE = 0.75
#: GiB of a node's boot disk, as settings have it by default.
_DISK = int(schema.Pool.model_fields["boot"].default)
_FILES = frozenset({"import", "snippets"})


@dataclass(frozen=True)
class Place:
    """A host that can run nodes: its storages, its memory for nodes in GiB, and how many disks fit."""

    host: Host
    datastore: str
    files: str
    memory: float
    disks: int


@dataclass(frozen=True)
class Layout:
    """The hosts of the managers and of the workers, in order. Memory is in GiB."""

    managers: tuple[Place, ...]
    manager_memory: int
    workers: tuple[Place, ...]


def places(hosts: Sequence[Host]) -> tuple[list[Place], dict[str, str]]:
    """The hosts that can have nodes, and by name why others cannot.

    Memory is no reason where all are short of it: what ZFS keeps in it counts as used, and is given back.
    """
    found: list[Place] = []
    unfit: dict[str, str] = {}
    for host in hosts:
        datastore, files = _datastore(host, len(hosts)), _files(host, len(hosts))
        if isinstance(datastore, str):
            unfit[host.name] = datastore
        elif isinstance(files, str):
            unfit[host.name] = files
        else:
            disks = int(_free_space(datastore, len(hosts)) // _DISK)
            found.append(Place(host, datastore.name, files.name, host.free * _SHARE, disks))
    if roomy := [place for place in found if place.memory >= _LEAST]:
        for place in found:
            if place not in roomy:
                unfit[place.host.name] = (
                    f"{place.host.free:.1f} GiB of memory free, and a node of {_LEAST} GiB is not to take more than three "
                    "quarters"
                )
    return roomy or found, unfit


def _free_space(storage: Storage, hosts: int) -> float:
    """The free GiB of each host. A shared storage counts once."""
    return storage.free / hosts if storage.shared else storage.free


def _datastore(host: Host, hosts: int) -> Storage | str:
    """The storage for disks, preferring one that already accepts them; or what is missing."""

    def fitness(storage: Storage) -> tuple[bool, int, int, float]:
        kind = 0 if storage.type in ON_FILE_SERVERS else 1 if storage.type in OF_FILES else 2
        return "images" in storage.content, min(int(_free_space(storage, hosts) // _DISK), 2), kind, storage.free

    found = [storage for storage in host.storages if can_hold(storage.type, storage.content, {"images"})]
    roomy = [storage for storage in found if _free_space(storage, hosts) >= _DISK]
    if not roomy:
        return f"no storage for disks has {_DISK} GiB free: {_listed(found)}. Make room, or add one under Datacenter, Storage"
    return max(roomy, key=fitness)


def _files(host: Host, hosts: int) -> Storage | str:
    """The storage for image and first-boot files: each host downloads its own image, so rather one that is not shared."""

    def fitness(storage: Storage) -> tuple[bool, int, bool, float]:
        is_own = not storage.shared or hosts == 1
        return is_own, len(storage.content & _FILES), storage.name == "local", storage.free

    found = [storage for storage in host.storages if can_hold(storage.type, storage.content, _FILES)]
    roomy = [storage for storage in found if storage.free >= IMAGE]
    if not roomy:
        return (
            f"no storage for the cloud image has {IMAGE} GiB free: {_listed(found)}. It has to be one of files, such as "
            f"`local`: make room there, or enable it: pvesm set local --disable 0"
        )
    return max(roomy, key=fitness)


def _listed(storages: Iterable[Storage]) -> str:
    return ", ".join(f"{storage.name} {storage.free:.0f} GiB" for storage in storages) or "there is none"


def layout(found: Sequence[Place]) -> Layout:
    """Three managers where three hosts can have one each, else one; workers where most memory is used.

    Raises CommandError.
    """
    if not found:
        raise CommandError("no host can have a node, see above. Nothing was written or changed")
    count = 3 if len(found) >= 3 else 1
    best = sorted(found, key=lambda place: place.memory, reverse=True)[:count]
    memory = max(_LEAST, int(min(_MANAGER, *(place.memory for place in best))))
    left = {
        place.host.name: (place.memory - memory, place.disks - 1) if place in best else (place.memory, place.disks)
        for place in found
    }
    able = [place for place in found if left[place.host.name][0] >= _LEAST and left[place.host.name][1] >= 1]
    able.sort(key=lambda place: left[place.host.name][0], reverse=True)
    # All workers have the same memory: a small host would make those of the large ones small.
    used = [(at + 1) * min(_MOST, int(left[place.host.name][0])) for at, place in enumerate(able)]
    workers = able[: len(used) - used[::-1].index(max(used))] if used else []
    return Layout(
        tuple(place for place in found if place in best), memory, tuple(place for place in found if place in workers)
    )


def worker_memory(chosen: Layout, workers: int) -> int:
    """The GiB per worker that every host can provide, but at least a node's minimum."""
    return max(_LEAST, min([_MOST, *(int(free / count) for _, free, count in _shares(chosen, workers))]))


def overcommitted(chosen: Layout, workers: int, memory: float) -> list[str]:
    """Describe the hosts that have less free memory or disk space than their nodes need."""
    said = []
    shares = {place.host.name: count for place, _, count in _shares(chosen, workers)}
    for place in dict.fromkeys((*chosen.managers, *worker_hosts(chosen))):
        is_manager, count = place in chosen.managers, shares.get(place.host.name, 0)
        wanted = is_manager * chosen.manager_memory + count * memory
        if wanted > place.memory:
            said.append(
                f"{place.host.name} has {place.host.free:.0f} GiB of memory free, and its nodes want {wanted:g}"
            )
        if is_manager + count > place.disks:
            said.append(f"{place.datastore} of {place.host.name} has room for {place.disks} disks of {_DISK} GiB")
    return said


def _shares(chosen: Layout, workers: int) -> list[tuple[Place, float, int]]:
    """Each host that gets workers in turn, with the memory that it has for them and how many it gets."""
    turns = worker_hosts(chosen)
    return [
        (
            place,
            place.memory - chosen.manager_memory * (place in chosen.managers),
            workers // len(turns) + (at < workers % len(turns)),
        )
        for at, place in enumerate(turns[:workers])
    ]


def worker_hosts(chosen: Layout) -> tuple[Place, ...]:
    """The hosts for workers, even if the user wants workers where none fits."""
    return chosen.workers or chosen.managers
