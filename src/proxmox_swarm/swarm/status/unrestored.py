"""Find the services' data that an earlier cluster has backed up, and that this cluster has not restored."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from proxmox_swarm.swarm.data import volume_names
from proxmox_swarm.swarm.data.home_choice import is_anywhere, lasting_data
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.transfer.backups import agents, records
from proxmox_swarm.swarm.transfer.backups.reports import Report, Series


@dataclass(frozen=True)
class Unrestored:
    """A Docker stack, volume or path with this ``name``, whose services have existed ``since`` that time."""

    name: str
    keys: Sequence[str]
    #: The value of --at. Without it, a restore may choose a backup of the new data.
    at: str
    since: float

    @property
    def restore(self) -> str:
        """The arguments of the command that restores the data."""
        return shlex.join(["volumes", "restore", self.name, "--at", self.at])

    @property
    def start_fresh(self) -> str:
        """The arguments of the command that keeps the present data."""
        return shlex.join(["volumes", "backup", self.name, "--start-fresh"])


def find(swarm: SwarmInfo, snapshot: Snapshot, reports: Sequence[Report]) -> Iterator[Unrestored]:
    """Yield each Docker stack that one command restores, and each other volume or path."""
    series = [one for report in reports for one in report.series]
    if not series:
        return
    founded = _seconds(swarm.created_at)
    earlier = _left_behind([one for one in series if one.first < founded], snapshot, reports)
    earlier = {key: one for key, one in earlier.items() if not records.is_settled(swarm, key)}
    # A report lists the repository as it was before that node's last backups.
    known = {one.key for one in series} | {entry.key for report in reports for entry in report.entries if entry.last}
    stacks: dict[str, list[Service]] = {}
    for service in snapshot.services if earlier else ():
        if service not in agents.services(snapshot):
            stacks.setdefault(service.spec.stack, []).append(service)
    for stack, services in sorted(stacks.items()):
        saved, needed = _keys(services, known), _keys([one for one in services if not is_anywhere(one.spec)], known)
        if not (lacking := [earlier[key] for key in needed if key in earlier]):
            continue
        since = min(_seconds(service.created_at) for service in services)
        # A restore of the stack takes all its data back to one time, at which only the earlier cluster may have run.
        last = max(earlier[key].last if key in earlier else math.inf for key in saved)
        if stack and last < founded:
            yield Unrestored(stack, needed, f"{datetime.fromtimestamp(last, UTC):%Y-%m-%dT%H:%M:%SZ}", since)
        else:
            yield from (Unrestored(one.key, [one.key], one.id, since) for one in lacking)


def _keys(services: Sequence[Service], known: set[str]) -> list[str]:
    declared = {mount.key for service in services for mount in lasting_data(service.spec)}
    return sorted(key for key in known if any(volume_names.may_expand_to(one, key) for one in declared))


def _left_behind(series: Sequence[Series], snapshot: Snapshot, reports: Sequence[Report]) -> dict[str, Series]:
    """Return the latest of these series for each key whose present data continues none of them."""
    nodes = {node.id for node in snapshot.nodes}
    present = {(entry.key, entry.identity) for report in reports for entry in report.entries if entry.identity}
    has_new_backup = {one.key for one in series if one.node_id in nodes}
    has_same_folder = {one.key for one in series if (one.key, one.copy) in present}
    ordered = sorted(series, key=lambda one: one.last)
    return {one.key: one for one in ordered if one.key not in has_new_backup | has_same_folder}


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
