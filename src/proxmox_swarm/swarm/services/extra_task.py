"""Run one more task of each service that a drain would stop completely. A drain ignores ``order: start-first``.

The service is scaled up, so the extra task has its ports, addresses and registry login. The scheduler prefers the nodes
with the fewest tasks of a service, so it starts on another node. A label records the original number of replicas.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import DrainTimeout, OperationError, none_if_missing
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.objects.labels import EXTRA_TASK, without_temporary
from proxmox_swarm.swarm.services import interruption, previous_version
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.converge import CRASH_LOOP_FAILURES
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

#: Seconds for proxies and the overlay network to learn about a new task. The shipped Traefik polls every second.
DISCOVERY = 3.0


def needed(snapshot: Snapshot, node_id: str) -> list[Service]:
    """Return the healthy services that run only on this node, and that may have another task elsewhere."""
    statuses = health.compute_statuses(snapshot.services, snapshot.tasks, snapshot.nodes)
    healthy = {status.service_id for status in statuses if status.healthy}
    candidates = (one for one in snapshot.services if one.id in healthy or EXTRA_TASK in one.spec.labels)
    here = (one for one in candidates if {task.node_id for task in snapshot.serving(one)} == {node_id})
    return [one for one in here if one.spec.mode == "replicated" and not interruption.in_drain(snapshot, one, node_id)]


@contextmanager
def running(engine: EngineApi, node_id: str, where: object, deadline: Deadline) -> Iterator[None]:
    """Keep the extra tasks running in the ``with`` block. Raises DrainTimeout before the block if one does not start."""
    before = retry_until(partial(Snapshot.read, engine), deadline)
    services = needed(before, node_id)
    try:
        for service in services:
            retry_until(partial(_add, engine, service.id), deadline)
        if services:
            _wait(engine, services, before, where, deadline)
        yield
    finally:
        for service in before.services:
            if service in services or EXTRA_TASK in service.spec.labels:
                with suppress(OperationError):  # The next `up` removes it.
                    remove(engine, service.id, Deadline.after(MANAGER_TIMEOUT, deadline.clock))


def remove(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Scale a service back, if it has an extra task. Raises NoManager, EngineError."""

    def attempt() -> None:
        live = engine.service(service_id)
        if EXTRA_TASK in live.spec.labels:
            engine.service_update(live.id, live.version, without_temporary(live.spec).raw)

    none_if_missing(partial(retry_until, attempt, deadline))


def _add(engine: EngineApi, service_id: str) -> None:
    live = engine.service(service_id)
    if EXTRA_TASK not in (spec := live.spec).labels:
        previous_version.save(engine, live)
        scaled = spec.with_replicas(spec.replicas + 1).with_labels({**spec.labels, EXTRA_TASK: str(spec.replicas)})
        engine.service_update(live.id, live.version, scaled.raw)


def _wait(engine: EngineApi, services: list[Service], before: Snapshot, where: object, deadline: Deadline) -> None:
    earlier = {task.id for task in before.tasks if task.has_ended}
    while True:
        now = retry_until(partial(Snapshot.read, engine, Scope.of(*(one.id for one in services))), deadline)
        # Several extra tasks may not fit together. A service without room then waits for the node, as without one.
        statuses = {
            s.service_id: s for s in health.compute_statuses(now.services, now.tasks, now.nodes) if not s.unschedulable
        }
        waiting = [one for one in services if one.id in statuses and len({t.node_id for t in now.serving(one)}) < 2]
        if not waiting:
            break
        for service in waiting:
            failed = [task for task in now.tasks_of(service) if task.has_failed and task.id not in earlier]
            misplaced = len(now.serving(service)) > without_temporary(service.spec).replicas
            if deadline.over or misplaced or len(failed) >= CRASH_LOOP_FAILURES:
                reason = statuses[service.id].reason or next(
                    map(health.error_of, failed), "the scheduler chose the same node"
                )
                raise DrainTimeout(
                    "draining the node",
                    target=str(where),
                    cause=f"{service.name} does not start on another node: {reason}",
                    hint="The node was not drained. Fix the service or stop its stack, then run this command again.",
                )
        deadline.clock.sleep(0.5)
    deadline.clock.sleep(DISCOVERY)
