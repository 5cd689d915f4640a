"""Force, resume or restart an update that the engine does not continue, for example after a node is lost.

A manager that updates a service waits indefinitely for each new task to run (swarmkit
``manager/orchestrator/update/updater.go``, updateTask). If the task's node is lost before then, another task replaces it,
but the update keeps waiting for the first task until the node reports again or a day has passed.
"""

from __future__ import annotations

from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot


def lost_tasks(snapshot: Snapshot, service: Service) -> set[str]:
    """Return the ids of tasks that block an update because they were starting on a node that is now down."""
    if service.update.state != "updating":
        return set()
    down = snapshot.down
    return {task.id for task in snapshot.tasks_of(service) if task.node_id in down and task.is_starting}


def restart_update(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Restart an update for the tasks that it has not replaced yet. Raises EngineError, NoManager.

    A manager restarts an update only when the spec changes, and always rolls back to the spec before the last write. This
    function therefore briefly writes the previous spec, and then the declared spec again. That restarts at most as many
    tasks as the update's parallelism.
    """
    service = retry_until(partial(engine.service, service_id), deadline)
    if service.update.state != "updating":
        return
    previous, declared = service.previous_spec or service.spec, service.spec
    try:
        retry_until(
            partial(_write, engine, service_id, previous if previous != declared else _with_marker_label(declared)),
            deadline,
        )
    except EngineError:  # The previous spec may need something, such as a port, that another service now uses.
        retry_until(partial(_write, engine, service_id, _with_marker_label(declared)), deadline)
    retry_until(partial(_write, engine, service_id, declared), deadline)


def force_update(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Increase ForceUpdate by one, exactly once: a write that timed out may have been applied."""
    target: list[int] = []

    def attempt() -> None:
        service = engine.service(service_id)
        count = service.spec.template.force_update
        if not target:
            target.append(count + 1)
        if count < target[0]:
            engine.service_update(service_id, service.version, service.spec.with_force_update(target[0]).raw)

    retry_until(attempt, deadline)


def resume(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Continue a paused update: any write clears the pause (swarmkit manager/controlapi/service.go, UpdateService)."""

    def attempt() -> None:
        service = engine.service(service_id)
        if service.update.state == "paused":
            engine.service_update(service_id, service.version, service.spec.raw)

    retry_until(attempt, deadline)


def _with_marker_label(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec that differs only by a label, so that writing it restarts no task."""
    return spec.with_labels({**spec.labels, "proxmox-swarm.update": "anew"})


def _write(engine: EngineApi, service_id: str, spec: ServiceSpec) -> None:
    service = engine.service(service_id)
    if service.spec != spec:
        engine.service_update(service_id, service.version, spec.raw)
