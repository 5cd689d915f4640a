"""List the volumes and bind-mounted paths of all nodes, with their sizes, homes and users."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, locations, mounts, volume_names
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.data.volumes import RESPONSE_TIMEOUT
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.engine.service_view import STACK, Service

#: Seconds that an engine may take to measure its volumes. It has to visit every file.
MEASURE_TIMEOUT = 60.0

#: in-use: a running container mounts the volume.
#: idle: a service mounts the volume, but has no running container with it on any node.
#: stack-down: `stacks down` removed the volume's stack.
#: left-behind: no service mounts the volume, or all that do use a volume with the same name on another node.
#: unknown: no running container mounts the volume, and the services could not be listed.
State = Literal["in-use", "idle", "stack-down", "left-behind", "unknown"]


@dataclass(frozen=True)
class VolumeUse:
    """A volume or bind-mounted path on one node, and how it is used. For ``key``, see ``Mount.key``.

    ``size`` is in bytes, or None if it was not measured. ``users`` lists services and standalone containers. ``elsewhere``
    lists the nodes on which those services use data with the same name instead, and ``copies`` all other nodes that have
    such data on their disks. ``home`` is "" for data without a home.
    """

    node: str
    name: str
    key: str
    stack: str
    location: Location
    state: State
    users: tuple[str, ...]
    size: int | None = None
    elsewhere: tuple[str, ...] = ()
    home: str = ""
    copies: tuple[str, ...] = ()

    @property
    def local(self) -> bool:
        """Whether the data may be stored on the node."""
        return self.location.place.may_be_local


def collect(
    nodes: Sequence[Target],
    services: Sequence[Service] | None,
    down: Collection[str] = (),
    access: Access = SSH,
    known: Sequence[Home] = (),
) -> tuple[list[VolumeUse], dict[str, str]]:
    """Return all volumes and paths, sorted by name and node, and the error for each node that did not respond.

    ``services`` is None if no manager responded. ``down`` lists the Docker stacks that `stacks down` removed.
    """
    declared = [mount for service in services or () for mount in mounts.data_of(service.spec)]
    paths = {mount.path for mount in declared if mount.kind == "bind"}

    def list_volumes(node: Target) -> list[VolumeUse] | str:
        try:
            return _on_node(node, paths, known, access)
        except OperationError as error:
            return error.cause.partition("\n")[0] or error.action

    answers = dict(zip(nodes, map_with_timeout(list_volumes, nodes, RESPONSE_TIMEOUT), strict=True))
    listed = {node: answer for node, answer in answers.items() if isinstance(answer, list) and answer}
    sizes = locations.ask_each([*listed], lambda node: access.engine(node).volume_sizes(), MEASURE_TIMEOUT)
    found = [replace(one, size=sizes.get(one.node, {}).get(one.name)) for volumes in listed.values() for one in volumes]
    offline = {
        node.node: answer or f"no response within {RESPONSE_TIMEOUT:.0f} s"
        for node, answer in answers.items()
        if not isinstance(answer, list)
    }
    unused = mounts.placeholders(service.spec for service in services or ())
    found = [volume for volume in found if not (volume.key in unused and volume.location.empty)]
    classified = [_classify(_with_home(volume, found, known), found, services, down, known) for volume in found]
    return sorted(classified, key=lambda volume: (volume.name, volume.node)), offline


def _on_node(node: Target, paths: set[str], known: Sequence[Home], access: Access) -> list[VolumeUse]:
    """Return a node's volumes, and the writable paths that are in use there, have content, or have their home there."""
    engine = access.engine(node)
    listed = engine.volumes()
    stacks = {mounts.of_volume(one): one.labels.get(STACK, "") for one in listed}
    used = [
        (mount, one.service or f"container {one.name}")
        for one in engine.running_containers()
        for mount in mounts.of_container(one, listed)
    ]
    paths = paths | {mount.path for mount, _ in used if mount.kind == "bind" and not mount.read_only}
    paths |= {home.key for home in known if mounts.kind_of(home.key) == "path"} - {volume.path for volume in stacks}
    found = []
    for mount, location in locations.locate(node, [*stacks, *(Mount("bind", p) for p in paths)], access=access).items():
        users = tuple(sorted({user for other, user in used if other.key == mount.key}))
        is_home = any((home.key, home.node) == (mount.key, node.node) for home in known)
        has_data = location.exists and location.place.may_be_local and (is_home or not location.empty)
        if mount in stacks or has_data or (users and location.place is not Place.SYSTEM):
            state: State = "in-use" if users else "unknown"
            found.append(VolumeUse(node.node, mount.source, mount.key, stacks.get(mount, ""), location, state, users))
    return found


def _is_named_by(key: str, volume: VolumeUse) -> bool:
    return key == volume.key or volume_names.may_expand_to(key, volume.name)


def _with_home(volume: VolumeUse, all_volumes: Sequence[VolumeUse], known: Sequence[Home]) -> VolumeUse:
    own = sorted((h for h in known if _is_named_by(h.key, volume)), key=lambda h: (h.node != volume.node, h.service))
    copies = {
        other.node for other in all_volumes if other.key == volume.key and other.local and not other.location.empty
    }
    return replace(volume, home=own[0].node if own else "", copies=tuple(sorted(copies - {volume.node})))


def _classify(
    volume: VolumeUse,
    all_volumes: Sequence[VolumeUse],
    services: Sequence[Service] | None,
    down: Collection[str],
    known: Sequence[Home],
) -> VolumeUse:
    if volume.state == "in-use" or services is None:
        return volume
    specs = [service.spec for service in services]
    if volume.home not in ("", volume.node):  # A job runs at the home when it is deployed next.
        specs = [spec for spec in specs if spec.mode != "replicated-job"]
    mounting = {s.name for s in specs if any(_is_named_by(mount.key, volume) for mount in mounts.of_service(s))}
    held_away = {s.name for s in specs if any(home.node != volume.node for home in homes.holding(s, known))}
    others = [other for other in all_volumes if other.key == volume.key and other.state == "in-use"]
    if idle := mounting - held_away - {user for other in others for user in other.users}:
        return replace(volume, state="idle", users=tuple(sorted(idle)))
    if not mounting and volume.stack in down and volume.home in ("", volume.node):
        return replace(volume, state="stack-down")
    elsewhere = tuple(sorted({other.node for other in others if mounting & {*other.users}}))
    return replace(volume, state="left-behind", users=tuple(sorted(mounting)), elsewhere=elsewhere)
