"""Drain a node, and wait until its tasks have stopped and their services are healthy on other nodes.

A drain first waits for tasks that are starting on other nodes. A service that is pinned to one node goes down with that
node and recovers some time after it. Draining the next node too early would take down two members of a database that
consists of such services.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import DrainTimeout, OperationError
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.engine.tasks import unfinished_tasks
from proxmox_swarm.swarm.membership.drain_forecast import Affected, forecast
from proxmox_swarm.swarm.services import built_images, extra_task, homing, image_check, running_jobs
from proxmox_swarm.swarm.services.one_writer import Report, Writer, to_log
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.data_health import MANUAL_DRAIN
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

#: Seconds for the scheduler to assign pending tasks to a node that has just come back.
SCHEDULING_DELAY = 3.0
PREPARE_TIMEOUT = 60.0
UNDO_TIMEOUT = 120.0


def _drained(node: Node) -> Node:
    return node.changed(availability="drain")


def prepare(
    swarm: Swarm, engine: EngineApi, node: Node, target: Target, report: Callable[[Affected], None] | None = None
) -> None:
    """Make the node's services wait for their data during a drain, and ``report`` its effects. Raises SwarmError."""
    homing.hold(swarm, engine, node, target, swarm.deadline(PREPARE_TIMEOUT))
    if node.is_ready:
        snapshot = retry_until(lambda: Snapshot.read(engine), swarm.deadline(PREPARE_TIMEOUT))
        image_check.require_movable(swarm, engine, snapshot, node, target)
        with suppress(OperationError):  # A node with a broken disk must still be drained.
            built_images.leave_with_managers(swarm, engine, target)
    if report is not None:
        for affected in forecast(swarm.access, engine, node, target, swarm.deadline(PREPARE_TIMEOUT)):
            report(affected)


def drain(
    access: Access,
    engine: EngineApi,
    node: Node,
    where: object,
    cluster_id: str,
    timeout: float,
    mark: Callable[[Node], Node] = _drained,
    *,
    careful: bool = True,
    report: Report = to_log,
) -> None:
    """Drain a node by applying ``mark`` to it, then wait until its tasks stop and their services recover.

    Does not wait for a node that is down, a service that was already unhealthy, or a service whose missing tasks no
    other node can run. Drains in one swarm run one at a time, so that two drains cannot stop both tasks of a service.
    With ``careful``, first wait up to another ``timeout`` for tasks that are starting on other nodes.

    A service that would stop completely first gets an extra task on another node, if it may have one. Jobs on the
    node get up to ``timeout`` to end, and the grace periods of its slow tasks are added to the deadline.

    Raises DrainTimeout (which names the remaining services), JobIsRunning, LockBusy and EngineError. A drain that
    fails is undone.
    """
    with cluster_lock(f"drains of {cluster_id}", f"draining {where}", access.clock):
        if careful:
            _await_starts(engine, node.id, where, Deadline.after(timeout, access.clock))
        await_jobs(engine, node.id, where, Deadline.after(timeout, access.clock), report)
        deadline = Deadline.after(timeout, access.clock)
        healthy = healthy_services_on(engine, node.id, deadline)
        with extra_task.running(engine, node.id, where, deadline):
            writer = Writer(engine, Deadline.after(timeout, access.clock), report)
            writer.drain(node.id, lambda: nodes.edit(engine, node.id, mark, writer.deadline))
            deadline = writer.deadline
            try:
                _await_end_of_tasks(engine, node.id, where, deadline)
                if healthy:
                    await_services(engine, healthy, where, deadline)
            except DrainTimeout as error:
                if node.availability == "drain":
                    raise
                _undo(engine, node, mark(node), healthy, Deadline.after(min(timeout, UNDO_TIMEOUT), access.clock))
                hint = f"The drain was undone. {error.hint}"
                raise DrainTimeout(error.action, target=error.target, cause=error.cause, hint=hint) from None


def await_jobs(engine: EngineApi, node_id: str, where: object, deadline: Deadline, report: Report = to_log) -> None:
    """Wait for the jobs that run on a node. Raises JobIsRunning, EngineError, NoManager."""
    running_jobs.wait(engine, lambda task: task.node_id == node_id, f"stopping the tasks of {where}", deadline, report)


def _undo(engine: EngineApi, before: Node, marked: Node, healthy: set[str], deadline: Deadline) -> None:
    """Restore the node, and wait for its services. The next drain guards only the services that are healthy."""

    def restored(node: Node) -> Node:
        if node.labels.get(MANUAL_DRAIN) != marked.labels.get(MANUAL_DRAIN):  # A user has drained it meanwhile.
            return node
        labels = {key: value for key, value in node.labels.items() if key != MANUAL_DRAIN}
        return node.changed(labels=labels, availability=before.availability)

    nodes.edit(engine, before.id, restored, deadline)
    with suppress(DrainTimeout):
        await_services(engine, healthy, before, deadline)


def _service_health(
    engine: EngineApi, deadline: Deadline, scope: Scope = EVERYTHING
) -> tuple[tuple[ServiceStatus, ...], Snapshot]:
    snapshot = retry_until(lambda: Snapshot.read(engine, scope), deadline)
    return health.compute_statuses(snapshot.services, snapshot.tasks, snapshot.nodes), snapshot


def _await_starts(engine: EngineApi, node_id: str, where: object, deadline: Deadline) -> None:
    remaining: list[ServiceStatus] = []
    awaited: list[str] = []

    def is_quiet(scope: Scope) -> bool:
        statuses, _ = _service_health(engine, deadline, scope)
        remaining[:] = [service for service in statuses if service.starting - {node_id}]
        may_be_scheduled = deadline.seconds - deadline.left < SCHEDULING_DELAY
        awaited[:] = [one.service_id for one in statuses if one in remaining or (may_be_scheduled and not one.healthy)]
        return not awaited

    def started() -> bool | None:
        """Poll only the awaited services, and look at all again when those have started."""
        return ((not awaited or is_quiet(Scope.of(*awaited))) and is_quiet(EVERYTHING)) or None

    if deadline.poll(started, 0.5) is None:
        raise DrainTimeout(
            "draining the node",
            target=str(where),
            cause=f"services are still starting on other nodes after {deadline.seconds:.0f} s: {_describe(remaining)}",
            hint="Check `docker service ps SERVICE`, then run this command again. Nothing was changed.",
        )


def healthy_services_on(engine: EngineApi, node_id: str, deadline: Deadline) -> set[str]:
    """Return the ids of the healthy services that have a task on this node."""
    statuses, snapshot = _service_health(engine, deadline)
    local_services = {task.service_id for task in snapshot.tasks if task.node_id == node_id and task.is_serving()}
    return {service.service_id for service in statuses if service.healthy and service.service_id in local_services}


def _await_end_of_tasks(engine: EngineApi, node_id: str, where: object, deadline: Deadline) -> None:
    remaining: list[Task] = []

    def empty() -> bool | None:
        remaining[:] = unfinished_tasks(engine, node_id, deadline)
        if not remaining:
            return True
        # The tasks of a node that is down are never stopped: the swarm lists them as "running" for a day.
        current = nodes.get(engine, node_id, deadline)
        return True if current is None or current.is_down else None

    if deadline.poll(empty, 0.2) is None:
        names = _service_names(engine)
        ids = [(task.service_id or "?", task.state) for task in remaining]
        services = sorted({f"{names.get(service, service)} ({state})" for service, state in ids})
        raise DrainTimeout(
            "draining the node",
            target=str(where),
            cause=f"after {deadline.seconds:.0f} s, services still have tasks on the node: {', '.join(services)}",
            hint="Check `docker service ps SERVICE`, or raise the drain deadline if the tasks need longer to stop. "
            "Then run this command again.",
        )


def _service_names(engine: EngineApi) -> dict[str, str]:
    """Return service names by id, or nothing if the manager fails, so that its error does not hide the timeout."""
    try:
        return {service.id: service.name for service in engine.services()}
    except OperationError:
        return {}


def await_services(engine: EngineApi, healthy: set[str], where: object, deadline: Deadline) -> None:
    """Wait until these services are healthy, or have no node to run on. Raises DrainTimeout."""
    remaining: list[ServiceStatus] = []

    def have_recovered(ids: Iterable[str]) -> bool:
        statuses, _ = _service_health(engine, deadline, Scope.of(*ids))
        remaining[:] = [s for s in statuses if not (s.healthy or s.unschedulable)]
        return not remaining

    def recovered() -> bool | None:
        return ((not remaining or have_recovered(s.service_id for s in remaining)) and have_recovered(healthy)) or None

    if deadline.poll(recovered, 0.5) is None:
        raise DrainTimeout(
            "draining the node",
            target=str(where),
            cause=f"after {deadline.seconds:.0f} s, services have not recovered on the other nodes: {_describe(remaining)}",
            hint="Fix the cause, or raise the drain deadline if the services need longer to start. "
            "Then run this command again.",
        )


def _describe(remaining: list[ServiceStatus]) -> str:
    return "; ".join(f"{service.name}: {service.progress}, {service.reason}" for service in remaining)
