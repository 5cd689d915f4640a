"""Keep records in the labels of the swarm's spec. They outlive nodes and services, and every project can read them."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo

#: The start of the records' names. The settings cannot declare such labels.
PREFIX = "proxmox-swarm."


def records(swarm: SwarmInfo, prefix: str = PREFIX) -> dict[str, str]:
    """Return the labels of a swarm's spec that start with the prefix."""
    return {key: value for key, value in swarm.labels.items() if key.startswith(prefix)}


def declared(swarm: SwarmInfo) -> dict[str, str]:
    """Return the labels of a swarm's spec that are not records."""
    return {key: value for key, value in swarm.labels.items() if not key.startswith(PREFIX)}


def write(engine: EngineApi, changes: Mapping[str, str | None], deadline: Deadline) -> None:
    """Set these labels in one step. None removes a label. Raises EngineError, NoManager."""

    def attempt() -> None:
        swarm = engine.swarm_inspect()
        current = swarm.labels
        wanted = {key: value for key, value in {**current, **changes}.items() if value is not None}
        if wanted != current:
            engine.swarm_update(swarm.version, swarm.with_labels(wanted).raw_spec)

    # Many services are deployed at once, and their version conflicts would use up the retries.
    with cluster_lock(f"labels through {engine.where}", "updating the swarm's labels", deadline.clock):
        retry_until(attempt, deadline)
