"""Add the age of the last backup to each entry of a plan that loses a volume or path."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.plan import pinned
from proxmox_swarm.plan.model import Change, Impact, Plan
from proxmox_swarm.state import State
from proxmox_swarm.swarm.transfer.backups import catalog
from proxmox_swarm.swarm.transfer.backups.agents import DEFAULT, REPORT_TIMEOUT, Agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup


def with_ages(plan: Plan, state: State) -> Plan:
    """Return the plan with the ages from the repository. A cluster without a backup service keeps its plan."""
    if not any(map(_loses_data, plan.changes)):
        return plan
    snapshot = pinned.live_snapshot(state)
    agents = Agents(snapshot, state.booted) if snapshot else None
    if not (agents and agents.service) and DEFAULT not in state.services:
        return plan
    try:
        backups = agents.backups(REPORT_TIMEOUT) if agents else None
    except OperationError:
        backups = None
    return replace(plan, changes=tuple(one for change in plan.changes for one in _with_age(change, backups)))


def _loses_data(change: Change) -> bool:
    return change.impact is Impact.DATA and change.kind in ("volume", "path")


def _with_age(change: Change, backups: Sequence[Backup] | None) -> Iterator[Change]:
    if not _loses_data(change):
        yield change
        return
    for name in change.names:
        found = catalog.of_key(backups or (), name)
        text = ", ".join(f"{one.age} on {one.node}" for one in catalog.parallel(found)) if found else "NONE"
        text = "unknown, because the repository could not be read" if backups is None else text
        # A name such as SERVICE:PATH is not the key of any data.
        yield replace(change, names=(name,), words=change.words + ("" if ":" in name else f". Last backup: {text}"))
