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
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.services import previous_version
from proxmox_swarm.swarm.services.one_writer import Report, Writer, quiet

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
    # The engine starts a held global service without an update.
    if not previous or service.update.state not in ("updating", "paused", "completed", *[""] * service.was_held):
        return False
    if service.spec.is_job or previous.is_same_version(service.spec):
        return False
    states = {task.state for task in earlier if task.matches(previous) and task.node_id}
    return "running" in states or states == {"shutdown"}  # All shut down: an interrupted run began this update.


def start(writer: Writer, service_id: str) -> None:
    """Start a rollback unless one has already started, since a second would undo the first. Raises OperationError."""
    engine = writer.engine

    def held_target() -> ServiceSpec | None:
        """Return the spec to restore if the engine's own rollback cannot restore it safely."""
        live = engine.service(service_id)
        if live.update.is_rollback:  # The engine's automatic rollback returns to the held spec.
            return live.spec.released() if live.spec.is_held else None
        previous = previous_version.of(engine, live)
        is_held = live.spec.is_held or live.was_held
        return (
            previous if previous and (is_held or writer.overtaken(live) or writer.must_hold(live, previous)) else None
        )

    def attempt() -> None:
        service = engine.service(service_id)
        if not service.update.is_rollback:
            engine.service_rollback(service_id, service.version, service.spec.raw)

    if target := retry_until(held_target, writer.deadline):
        writer.update(service_id, lambda live: None if live.update.is_rollback else target, rollback=True)
        return
    live = retry_until(lambda: engine.service(service_id), writer.deadline)
    if not live.update.is_rollback:
        writer.wait_for_job(live, "rolling back")
        previous_version.prepare_rollback(engine, service_id, writer.deadline)
        retry_until(attempt, writer.deadline)


def run(engine: EngineApi, service_id: str, deadline: Deadline, report: Report = quiet) -> Outcome:
    """Roll back and wait for the result. Raises OperationError if the engine does not start the rollback."""
    writer = Writer(engine, Deadline.after(max(deadline.left, TIMEOUT), deadline.clock), report)

    def outcome() -> Outcome | None:
        try:
            service = engine.service(service_id)
            if writer.watch(service):
                return None
            found = _OUTCOMES.get(service.update.state)
            if found == "rolled_back" and service.was_held:  # Without an update, only the tasks show the progress.
                tasks = engine.tasks({"service": [service_id]})
                return found if any(task.is_serving() for task in tasks) else None
        except OperationError:
            return None
        return found

    start(writer, service_id)
    return writer.poll(outcome, POLL) or "rolling_back"
