"""Find the services that run at this moment, but do not stay up."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import replace

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.task_view import Task, group_tasks
from proxmox_swarm.swarm.services.rollout import health, lifetime
from proxmox_swarm.swarm.services.rollout.data_problem import Remedy
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

#: The number of consecutive short-lived tasks that make a loop, and the longest life in seconds that is short.
CRASHES, SHORT_LIFE = 3, 900.0


def with_crash_loops(
    statuses: Sequence[ServiceStatus], snapshot: Snapshot, now: float | None = None
) -> list[ServiceStatus]:
    """Return the statuses, with each service unhealthy until its task has lived twice as long as those that crashed."""
    found = []
    for status in statuses:
        service = snapshot.service(status.service_id) if status.healthy and not status.is_job else None
        reason = (
            _reason(service, snapshot.tasks_of(service), cluster_time.now() if now is None else now) if service else ""
        )
        logs = Remedy(f"logs --tail 50 {status.name}", "shows why it fails")
        found.append(replace(status, healthy=False, reason=reason, remedy=logs) if reason else status)
    return found


def _reason(service: Service, tasks: Sequence[Task], now: float) -> str:
    def has_crashed(task: Task) -> bool:
        ran = task.state == "failed" and (task.exit_code != 0 or "unhealthy" in task.error)
        # A worker may exit on purpose after each batch, but a server does not.
        ended = ran or (task.is_complete and bool(service.spec.ports) and health.has_failed(service, task))
        return ended and task.matches(service.spec) and lifetime.lived(task) < SHORT_LIFE

    newest_first = sorted(tasks, key=lambda task: task.created_at, reverse=True)
    for current, *earlier in group_tasks(newest_first, lambda task: task.place).values():
        if current.is_serving() and len(crashed := list(itertools.takewhile(has_crashed, earlier))) >= CRASHES:
            # The first task's life may include the download of its image.
            life = max(map(lifetime.lived, crashed[: CRASHES - 1]))
            if now - (lifetime.changed_at(crashed[0]) or now) < 2 * life + 2:
                cause = health.error_of(crashed[0]) or "exit status 0"
                return f"it does not stay up: {len(crashed)} tasks ended after about {format_duration(life)}: {cause}"
    return ""
