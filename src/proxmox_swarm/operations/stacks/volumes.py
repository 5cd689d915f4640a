"""``volumes``: list the volumes and bind-mounted paths on all nodes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.data import homes, volume_names, volume_usage
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.volume_usage import VolumeUse
from proxmox_swarm.swarm.engine.retry import READ_TIMEOUT, retry_until
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.transfer.backups.agents import DEFAULT, REPORT_TIMEOUT, Agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup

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
    #: The backups in the repository, or None if it could not be read.
    backups: Sequence[Backup] | None = ()


def list_volumes(declared: Declaration) -> VolumeList:
    """List the volumes on every node. Unreachable nodes and managers are reported in the result, not raised."""
    swarm, warnings = declared.inventory.swarm, [*declared.warnings]
    try:
        deadline = swarm.deadline(READ_TIMEOUT)
        engine = swarm.manager(deadline).engine
        snapshot, known = retry_until(lambda: Snapshot.read(engine), deadline), homes.read(engine, deadline)
        services, backups = snapshot.services, _backups(snapshot, declared, warnings)
    except OperationError as error:
        services, known, backups = None, [], None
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
    return VolumeList(volumes, offline, warnings, known, absent, backups)


def _backups(snapshot: Snapshot, declared: Declaration, warnings: list[str]) -> list[Backup] | None:
    agents = Agents(snapshot, declared.inventory.joined)
    try:
        return agents.backups(REPORT_TIMEOUT) if agents.service or snapshot.named(DEFAULT) else []
    except OperationError as error:
        warnings.append(str(error))
        return None
