"""``volumes``: list the volumes and bind-mounted paths on all nodes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.engine.retry import READ_TIMEOUT, retry_until
from proxmox_swarm.swarm.objects import homes, volume_names, volume_usage
from proxmox_swarm.swarm.objects.homes import Home
from proxmox_swarm.swarm.objects.volume_usage import VolumeUse

#: The reason why the data of a home is not in the list.
Problem = Literal["unreachable", "removed", "missing"]


@dataclass(frozen=True)
class VolumeList:
    """The volumes on all reachable nodes. ``offline`` maps each unreachable node to its error."""

    volumes: list[VolumeUse]
    offline: dict[str, str]
    warnings: list[str]
    homes: list[Home]
    absent: dict[Home, Problem]


def list_volumes(declared: Declaration) -> VolumeList:
    """List the volumes on every node. Unreachable nodes and managers are reported in the result, not raised."""
    swarm, warnings = declared.inventory.swarm, [*declared.warnings]
    try:
        limit = swarm.deadline(READ_TIMEOUT)
        engine = swarm.manager(limit).engine
        services, known = retry_until(engine.services, limit), homes.read(engine, limit)
    except OperationError as error:
        services, known = None, []
        warnings.append(f"no manager is reachable, so it is unknown which services mount the volumes: {error.cause}")
    targets = declared.inventory.joined
    volumes, offline = volume_usage.collect(targets, services, declared.down, swarm.access, known)
    absent: dict[Home, Problem] = {}
    for home in known:
        listed = (
            name for one in volumes if one.node == home.node and one.location.exists for name in (one.key, one.name)
        )
        if home.node in offline:
            absent[home] = "unreachable"
        elif any(volume_names.may_expand_to(home.key, name) for name in listed):
            continue
        elif any(homes.holding(service.spec, [home]) for service in services or ()):  # Otherwise nothing needs it.
            absent[home] = "missing" if any(target.node == home.node for target in targets) else "removed"
    return VolumeList(volumes, offline, warnings, known, absent)
