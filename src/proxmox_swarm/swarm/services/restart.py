"""Restart the tasks of a service without changing its configuration."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Scope
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import accepted_tasks
from proxmox_swarm.swarm.services.one_writer import Report, quiet
from proxmox_swarm.swarm.services.rollout.converge import Convergence
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.stuck_update import force_update


def restart(swarm: Swarm, name: str, *, timeout: float, report: Report = quiet) -> ServiceStatus:
    """Restart every task of a service according to its update policy, wait for it to converge, and return its status.

    Raises ServiceNotConverged after ``timeout`` seconds; SwarmError if the service does not exist; NoManager, EngineError.
    """
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    listed = retry_until(lambda: Scope.named(name).services(engine), deadline)
    service = next((one for one in listed if one.name == name), None)
    if service is None:
        raise SwarmError(
            f"restarting service {name}",
            cause="the service does not exist",
            hint="Deploy its stack again: `proxmox-swarm stacks up`.",
        )
    earlier = retry_until(lambda: engine.tasks({"service": [service.id]}), deadline)
    deadline = force_update(engine, service.id, deadline, report)
    return wait(engine, swarm.id, service, earlier, deadline)


def wait(
    engine: EngineApi,
    cluster_id: str,
    service: Service,
    earlier: Sequence[Task],
    deadline: Deadline,
    *,
    roll_back: bool = False,
) -> ServiceStatus:
    """Wait for an already deployed service to converge, and return its status.

    ``earlier`` are the service's tasks from before the update. Raises ServiceNotConverged, NoManager.
    """
    accept = accepted_tasks(service.spec)
    return Convergence(engine, cluster_id, service, earlier, deadline, accept, roll_back=roll_back).wait()[1]
