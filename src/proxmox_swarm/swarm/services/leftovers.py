"""Remove what a killed drain or ``run`` has left in the swarm."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import EXTRA_TASK, ONE_OFF
from proxmox_swarm.swarm.services import extra_task, previous_version

TIMEOUT = 5.0


def remove(swarm: Swarm) -> Iterator[str]:
    """Remove the leftovers, and describe each. A command that is still running is kept. Raises OperationError."""
    engine = swarm.manager(swarm.deadline(TIMEOUT)).engine
    services = engine.services()
    for service in services:
        if EXTRA_TASK in service.spec.labels:
            extra_task.remove(engine, service.id, swarm.deadline(TIMEOUT))
            yield f"removed the extra task of {service.name} that an interrupted drain left"
        tasks = engine.tasks({"service": [service.id]}) if ONE_OFF in service.spec.labels else []
        if tasks and all(task.has_ended for task in tasks):
            none_if_missing(partial(engine.remove, "services", service.id))
            yield f"removed {service.name}, which an interrupted command left"
    previous_version.remove_outdated(engine, services)
