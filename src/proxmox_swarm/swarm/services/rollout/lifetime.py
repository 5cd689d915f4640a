"""What the end of a task means: its work is done, it waits for its next run, or its service is down.

The engine records a server that was stopped in an orderly way just like a one-shot that has finished: complete, with exit
status 0. The service's label ``proxmox-swarm.lifetime`` says which it is; without one, the spec and its history do.
"""

from __future__ import annotations

from datetime import datetime

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.tasks import state_of
from proxmox_swarm.swarm.services.labels import EXTERNAL, LIFETIME, LONG_RUNNING, ONE_SHOT, REPLICAS

#: A restart delay of at least so many seconds is a schedule.
SCHEDULE = 60.0
#: An on-failure task that lived longer than so many seconds was a server.
LONG_LIVED = 3600.0


def condition_of(spec: Json) -> str:
    """When the restart policy starts a task again: any, on-failure or none."""
    return str(_policy(spec).get("Condition") or "any")


def delay_of(spec: Json) -> float:
    """Seconds between the end of a task and the start of the next."""
    return float(_policy(spec).get("Delay") or 0) / 1e9


def is_one_shot(spec: Json, task: Json | None = None) -> bool:
    """Whether exit status 0 is the normal end of the service's tasks, or of this ``task``."""
    if declared := (spec.get("Labels") or {}).get(LIFETIME):
        return bool(declared == ONE_SHOT)
    if (spec.get("EndpointSpec") or {}).get("Ports"):
        return False
    if condition_of(spec) == "any":
        return delay_of(spec) >= SCHEDULE
    return not (task is not None and _is_ambiguous(spec) and _lived(task) > LONG_LIVED)


def is_scheduled(spec: Json) -> bool:
    """Whether the restart policy runs the service again and again, with a pause between the runs."""
    return condition_of(spec) == "any" and is_one_shot(spec)


def seen_running(service: Json) -> Json:
    """The service as it is to be judged when its tasks kept running after its deployment."""
    spec = service["Spec"]
    if not _is_ambiguous(spec):
        return service
    return {**service, "Spec": {**spec, "Labels": {LIFETIME: LONG_RUNNING, **(spec.get("Labels") or {})}}}


def is_last(spec: Json, newest: Json) -> bool:
    """Whether no task will follow the newest one of a slot.

    The swarm shuts a task down and creates its successor in one transaction (swarmkit orchestrator/restart/restart.go).
    """
    if newest.get("DesiredState") != "shutdown":
        return False
    if condition_of(spec) == "none" or _policy(spec).get("MaxAttempts"):
        return True
    return condition_of(spec) == "on-failure" and state_of(newest) == "complete"


def changed_at(task: Json) -> float | None:
    """When a task got its state, in seconds since 1970."""
    return _seconds((task.get("Status") or {}).get("Timestamp"))


def _is_ambiguous(spec: Json) -> bool:
    """Servers and one-shots are both written with on-failure; one that a scheduler scales is taken for a one-shot."""
    return condition_of(spec) == "on-failure" and (spec.get("Labels") or {}).get(REPLICAS) != EXTERNAL


def _policy(spec: Json) -> Json:
    return (spec.get("TaskTemplate") or {}).get("RestartPolicy") or {}


def _lived(task: Json) -> float:
    created, ended = _seconds(task.get("CreatedAt")), changed_at(task)
    return 0.0 if created is None or ended is None else ended - created


def _seconds(moment: object) -> float | None:
    try:
        return datetime.fromisoformat(f"{str(moment)[:19]}+00:00").timestamp()
    except ValueError:
        return None
