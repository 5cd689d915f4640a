"""Keep records in the labels of the swarm's spec. They outlive nodes and services, and every project can read them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo

#: The start of the records' names. The settings cannot declare such labels.
PREFIX = "proxmox-swarm."


@dataclass(eq=False)
class _Write:
    changes: Mapping[str, str | None]
    is_done: bool = False


#: The writes that wait for the lock, by the lock's name.
_waiting: dict[str, list[_Write]] = {}


def records(swarm: SwarmInfo, prefix: str = PREFIX) -> dict[str, str]:
    """Return the labels of a swarm's spec that start with the prefix."""
    return {key: value for key, value in swarm.labels.items() if key.startswith(prefix)}


def declared(swarm: SwarmInfo) -> dict[str, str]:
    """Return the labels of a swarm's spec that are not records."""
    return {key: value for key, value in swarm.labels.items() if not key.startswith(PREFIX)}


def write(engine: EngineApi, changes: Mapping[str, str | None], deadline: Deadline) -> None:
    """Set these labels in one step. None removes a label. Raises EngineError, NoManager.

    Each step downloads and uploads all labels, so it includes the changes of the other threads that are waiting.
    """
    name, own = f"labels through {engine.where}", _Write(changes)
    waiting = _waiting.setdefault(name, [])

    def attempt() -> None:
        swarm, batch = engine.swarm_inspect(), [one for one in list(waiting) if not one.is_done]
        current = swarm.labels
        changed = {**current, **{key: value for one in batch for key, value in one.changes.items()}}
        if (wanted := {key: value for key, value in changed.items() if value is not None}) != current:
            engine.swarm_update(swarm.version, swarm.with_labels(wanted).raw_spec)
        for one in batch:
            one.is_done = True

    waiting.append(own)
    try:
        # Many services are deployed at once, and their version conflicts would use up the retries.
        with cluster_lock(name, "updating the swarm's labels", deadline.clock):
            if not own.is_done:
                retry_until(attempt, deadline)
    finally:
        waiting.remove(own)
