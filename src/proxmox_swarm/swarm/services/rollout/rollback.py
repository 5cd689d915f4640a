"""Roll back a failed update, as ``docker service rollback`` does.

By default the engine pauses a failed update, which leaves a service with a single replica down. Writing ``failure_action:
rollback`` into the specs instead would change every existing service, and would not cover a task that is never scheduled.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import Task

#: The minimum number of seconds to wait for a rollback, even if the deployment's own timeout has expired.
TIMEOUT = 120.0
POLL = 0.5

Outcome = Literal["rolled_back", "rollback_paused", "rolling_back"]
_OUTCOMES: dict[str, Outcome] = {"rollback_completed": "rolled_back", "rollback_paused": "rollback_paused"}


def is_rollback_enabled(fields: Mapping[str, Any]) -> bool:
    """Return whether a service's declared fields allow a rollback. The live spec is no guide: it defaults to "pause"."""
    return (fields.get("update_config") or {}).get("failure_action") in (None, "", "rollback")


def is_possible(service: Service, earlier: Sequence[Task]) -> bool:
    """Return whether an update replaced a version that was running. ``earlier`` are the tasks before the deployment.

    A job or a one-shot is never rolled back, because its old version would run a second time.
    """
    previous = service.previous_spec
    if not previous or service.update.state not in ("updating", "paused", "completed"):
        return False
    if service.spec.is_job or previous.is_same_version(service.spec):
        return False
    states = {task.state for task in earlier if task.matches(previous)}
    return "running" in states or states == {"shutdown"}  # All shut down: an interrupted run began this update.


def start(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Start a rollback unless one has already started, since a second would undo the first. Raises OperationError."""

    def attempt() -> None:
        service = engine.service(service_id)
        if not service.update.is_rollback:
            engine.service_rollback(service_id, service.version, service.spec.raw)

    retry_until(attempt, deadline)


def run(engine: EngineApi, service_id: str, deadline: Deadline) -> Outcome:
    """Roll back and wait for the result. Raises OperationError if the engine does not start the rollback."""
    deadline = Deadline.after(max(deadline.left, TIMEOUT), deadline.clock)

    def outcome() -> Outcome | None:
        try:
            return _OUTCOMES.get(engine.service(service_id).update.state)
        except OperationError:
            return None

    start(engine, service_id, deadline)
    return deadline.poll(outcome, POLL) or "rolling_back"
