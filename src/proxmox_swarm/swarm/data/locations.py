"""Ask nodes where the data of mounts is stored. The model is in :mod:`mounts`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.outage import LINK
from proxmox_swarm.host.storage import PathFacts
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.data.volumes import RESPONSE_TIMEOUT
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.object_views import Volume
from proxmox_swarm.swarm.engine.parallel import map_with_timeout, together
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

T = TypeVar("T")
#: File systems that may or may not keep their data on the node.
_OPAQUE = ("fuse.", "autofs", "virtiofs", "9p")


@dataclass(frozen=True)
class Location:
    """The data of one mount on one node. The defaults are the safe assumptions about a node that was not asked.

    ``path`` is the data's path on the node, or "" if only the volume's driver can reach it. Missing data has the place
    where it would be created, and is empty.
    """

    place: Place = Place.UNKNOWN
    path: str = ""
    exists: bool = True
    empty: bool = False


@dataclass(frozen=True)
class Use:
    """A writable mount of a running container. ``service`` is "" for a container outside the swarm."""

    service: str
    container: str
    mount: Mount
    location: Location


def locate(node: Target, wanted: Iterable[Mount], *, access: Access = SSH) -> dict[Mount, Location]:
    """Return where a node stores, or would store, the data of each mount. Raises HostError, EngineError.

    An existing volume's own driver and options count, not those of the mount.
    """
    wanted = list(wanted)
    has_volumes = any(mount.kind not in ("bind", "tmpfs") for mount in wanted)
    return _locate(node, wanted, access.engine(node).volumes() if has_volumes else [], access)


def volumes_on(node: Target, *, access: Access = SSH) -> dict[Mount, Location]:
    """Return all volumes of a node, used or not. Raises HostError, EngineError."""
    listed = access.engine(node).volumes()
    return _locate(node, [mounts.of_volume(volume) for volume in listed], listed, access)


def in_use(node: Target, specs: Iterable[ServiceSpec] = (), *, access: Access = SSH) -> list[Use]:
    """Return the writable mounts of a node's running containers, including the volumes that their images declare.

    ``specs`` are the services' specs; see :func:`mounts.of_container`. Raises HostError, EngineError.
    """
    engine, by_name = access.engine(node), {spec.name: spec for spec in specs}
    (listed, containers), found = together(engine.volumes, engine.running_containers), []
    for container in containers:
        service, name = container.service, container.name
        found += [
            (service, name, mount)
            for mount in mounts.of_container(container, listed, by_name.get(service))
            if not mount.read_only
        ]
    located = _locate(node, [mount for _, _, mount in found], listed, access)
    return [Use(service, name, mount, located[mount]) for service, name, mount in found]


def image_volumes(
    node: Target, specs: Sequence[ServiceSpec], *, access: Access = SSH
) -> dict[str, dict[Mount, Location]]:
    """Return the volumes that each service's image declares, from its containers on a node. Raises HostError, EngineError.

    A volume is empty only if it is empty in all of those containers.
    """
    found: dict[str, dict[Mount, Location]] = {spec.name: {} for spec in specs}
    for use in sorted(in_use(node, specs, access=access), key=lambda use: not use.location.empty):
        if use.mount.kind == "image":
            found[use.service][Mount("image", "", use.mount.target)] = use.location
    return found


def ask_each(nodes: Sequence[Target], ask: Callable[[Target], T], timeout: float = RESPONSE_TIMEOUT) -> dict[str, T]:
    """Call ``ask`` for all nodes in parallel. Return the answers by node name, without the nodes that did not respond."""

    def answer(node: Target) -> T | None:
        try:
            return ask(node)
        except OperationError:
            return None

    for _ in range(2):
        started = time.monotonic()
        answers = map_with_timeout(answer, nodes, timeout)
        # After an outage, the link was silent and not the nodes.
        if all(found is not None for found in answers) or not LINK.check().result().was_down_since(started):
            break
    return {node.node: found for node, found in zip(nodes, answers, strict=True) if found is not None}


def _locate(node: Target, wanted: Sequence[Mount], listed: Sequence[Volume], access: Access) -> dict[Mount, Location]:
    found, paths, root = {}, {}, ""
    for mount in wanted:
        volume = next((one for one in listed if volume_names.may_expand_to(mount.source, one.name)), None)
        actual = mounts.of_volume(volume) if volume else mount
        is_plain = actual.driver == "local" and not actual.options
        if not actual.place().may_be_local or not (actual.path or is_plain):
            exists = volume is not None or actual.kind == "bind"
            found[mount] = Location(actual.place(), actual.path, exists, empty=not exists)
        elif actual.path:
            # Only a task knows the values of a template, so use the folder that contains all of them.
            fixed, template, _ = actual.path.partition("{{")
            paths[mount] = (fixed.rpartition("/")[0] or "/") if template else fixed
        else:
            root = root or access.engine(node).info().root
            paths[mount] = f"{root}/volumes/{actual.source}/_data"
    facts = access.path_facts(node, list(paths.values())) if paths else []
    for (mount, path), fact in zip(paths.items(), facts, strict=True):
        found[mount] = Location(
            _place(fact, is_volume=bool(root) and path.startswith(root)), path, fact.exists, fact.empty
        )
    return found


def _place(facts: PathFacts, *, is_volume: bool) -> Place:
    if facts.data_disk:
        return Place.DATA_DISK
    implied = Place.of_file_system(facts.file_system)
    if implied is not Place.UNKNOWN:
        # Engines cannot share a data root, so a volume belongs to one node even if that folder is on a file server.
        return Place.UNKNOWN if is_volume else implied
    is_opaque = facts.file_system in ("", "fuse") or facts.file_system.startswith(_OPAQUE)
    return Place.UNKNOWN if is_opaque else Place.BOOT_DISK
