"""Force, resume or restart an update that the engine does not continue, for example after a node is lost.

A manager that updates a service waits indefinitely for each new task to run (swarmkit
``manager/orchestrator/update/updater.go``, updateTask). If the task's node is lost before then, another task replaces it,
but the update keeps waiting for the first task until the node reports again or a day has passed.
"""

from __future__ import annotations

from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.services.one_writer import Report, Writer, quiet


def lost_tasks(snapshot: Snapshot, service: Service) -> set[str]:
    """Return the ids of tasks that block an update because they were starting on a node that is now down."""
    if service.update.state != "updating":
        return set()
    down = snapshot.down
    return {task.id for task in snapshot.tasks_of(service) if task.node_id in down and task.is_starting}


def restart_update(writer: Writer, service_id: str) -> None:
    """Restart an update for the tasks that it has not replaced yet. Raises EngineError, NoManager.

    A manager restarts an update only when the spec changes, and always rolls back to the spec before the last write. This
    function therefore briefly writes the previous spec, and then the declared spec again. That restarts at most as many
    tasks as the update's parallelism.
    """
    engine = writer.engine
    service = retry_until(partial(engine.service, service_id), writer.deadline)
    if service.update.state != "updating":
        return
    previous, declared = service.previous_spec or service.spec, service.spec
    if any(shared_data.would_overlap(one.template, declared) for one in (previous, declared)):
        writer.start_again(service_id)  # The previous version must not start on the data in between.
        return
    try:
        _write(writer, service_id, previous if previous != declared else _with_marker_label(declared))
    except EngineError:  # The previous spec may need something, such as a port, that another service now uses.
        _write(writer, service_id, _with_marker_label(declared))
    _write(writer, service_id, declared)


def force_update(engine: EngineApi, service_id: str, deadline: Deadline, report: Report = quiet) -> Deadline:
    """Increase ForceUpdate by one, exactly once, and return the deadline with the time for a slow stop added."""
    writer, target = Writer(engine, deadline, report), list[int]()

    def forced(service: Service) -> ServiceSpec | None:
        count = service.spec.template.force_update
        if not target:  # A write that timed out may have been applied.
            target.append(count + 1)
        return service.spec.with_force_update(target[0]) if count < target[0] else None

    writer.update(service_id, forced)
    return writer.deadline


def resume(writer: Writer, service_id: str) -> None:
    """Continue a paused update: any write clears the pause (swarmkit manager/controlapi/service.go, UpdateService)."""
    writer.update(service_id, lambda service: service.spec if service.update.state == "paused" else None)


def _with_marker_label(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec that differs only by a label, so that writing it restarts no task."""
    return spec.with_labels({**spec.labels, "proxmox-swarm.update": "anew"})


def _write(writer: Writer, service_id: str, spec: ServiceSpec) -> None:
    writer.update(service_id, lambda service: spec if service.spec != spec else None)
