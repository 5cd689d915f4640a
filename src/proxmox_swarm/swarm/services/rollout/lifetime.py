"""Decide what a task's exit means: its work is done, it is waiting for its next run, or its service is down.

The engine records a server that shut down cleanly exactly like a finished one-shot: state "complete", exit status 0. The
service's ``proxmox-swarm.lifetime`` label tells the two apart. Without the label, the spec and the task history decide.
"""

from __future__ import annotations

from datetime import datetime

from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import EXTERNAL, LIFETIME, LONG_RUNNING, ONE_SHOT, REPLICAS

#: A restart delay of at least this many seconds is treated as a schedule.
SCHEDULE = 60.0
#: A task with the restart condition on-failure that ran longer than this many seconds is treated as long-running.
LONG_LIVED = 3600.0


def is_one_shot(spec: ServiceSpec, task: Task | None = None) -> bool:
    """Return whether exit status 0 is the normal end of the service's tasks, or of this ``task``."""
    if declared := spec.labels.get(LIFETIME):
        return declared == ONE_SHOT
    if spec.ports:
        return False
    if spec.template.restart.condition == "any":
        return spec.template.restart.delay >= SCHEDULE
    return not (task is not None and _is_ambiguous(spec) and lived(task) > LONG_LIVED)


def is_scheduled(spec: ServiceSpec) -> bool:
    """Return whether the restart policy runs the service periodically, with a delay between the runs."""
    return spec.template.restart.condition == "any" and is_one_shot(spec)


def as_long_running(service: Service) -> Service:
    """Return the service marked as long-running, for a service whose tasks kept running after its deployment.

    An explicit lifetime label takes precedence, and a spec that is not ambiguous is left unchanged.
    """
    spec = service.spec
    if not _is_ambiguous(spec):
        return service
    return service.with_spec(spec.with_labels({LIFETIME: LONG_RUNNING, **spec.labels}))


def is_last(spec: ServiceSpec, newest: Task) -> bool:
    """Return whether the newest task of a slot has stopped and will not be replaced.

    The swarm shuts a task down and creates its successor in one transaction (swarmkit orchestrator/restart/restart.go).
    """
    if newest.desired_state != "shutdown":
        return False
    restart = spec.template.restart
    return restart.starts is not None or (restart.condition == "on-failure" and newest.is_complete)


def changed_at(task: Task) -> float | None:
    """Return when a task entered its current state, as a Unix timestamp, or None if that is unknown."""
    return _seconds(task.changed_at)


def _is_ambiguous(spec: ServiceSpec) -> bool:
    """Return whether the spec could be either a server or a one-shot, since both commonly use on-failure.

    An externally scaled service is assumed to be a one-shot.
    """
    return spec.template.restart.condition == "on-failure" and spec.labels.get(REPLICAS) != EXTERNAL


def lived(task: Task) -> float:
    """Return the seconds from a task's creation to its last change of state."""
    created, ended = _seconds(task.created_at), changed_at(task)
    return 0.0 if created is None or ended is None else ended - created


def _seconds(moment: str) -> float | None:
    try:
        return datetime.fromisoformat(f"{moment[:19]}+00:00").timestamp()
    except ValueError:
        return None
