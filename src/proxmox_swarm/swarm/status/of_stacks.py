"""Wait for the services of some Docker stacks, and judge them as `status` does."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.report import Status

POLL = 3.0
#: Seconds in which a service that failed without its database must have recovered, unless its task is starting.
RECOVERY = 60.0


def settle(look: Callable[[], Status], names: Collection[str], deadline: Deadline) -> Status:
    """Return the status with only these services, once they are healthy twice in a row or waiting is pointless."""
    recovery, was_healthy = Deadline.after(RECOVERY, deadline.clock), False
    while True:
        found = look()
        own = [service for service in found.services or () if service.name in names]
        unhealthy = [service for service in own if not service.healthy]
        is_healthy = found.services is not None and not unhealthy
        is_late = deadline.over or (recovery.over and not is_healthy and not any(one.starting for one in unhealthy))
        if (is_healthy and was_healthy) or is_late or _is_final(unhealthy):
            return found if found.services is None else replace(found, services=tuple(own))
        was_healthy = is_healthy
        deadline.clock.sleep(POLL)


def _is_final(unhealthy: Sequence[ServiceStatus]) -> bool:
    return bool(unhealthy) and all(one.is_job or one.stopped or one.needs_up or one.data for one in unhealthy)
