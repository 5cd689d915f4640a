"""Summarize each service of a swarm: its image, its start time, its nodes and its last failure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine import node_names
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.services.expected import ExpectedService, compare, with_history
from proxmox_swarm.swarm.services.rollout import data_health, health
from proxmox_swarm.swarm.services.rollout.crash_loop import with_crash_loops
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


@dataclass(frozen=True)
class Failure:
    """A failed task: its timestamp in the engine's format, its node and its error."""

    time: str
    node: str
    error: str


@dataclass(frozen=True)
class ServiceOverview:
    """The summary of one service.

    ``stack`` is "" if the service belongs to no Docker stack. ``since`` is the start time of its newest running task, and
    ``nodes`` lists where its tasks run. ``failure`` is the last failure in the swarm's task history, even if that task has
    been replaced.
    """

    stack: str
    status: ServiceStatus
    image: str
    since: str
    nodes: tuple[str, ...]
    failure: Failure | None


def list_overviews(
    swarm: Swarm,
    expected: Sequence[ExpectedService] = (),
    names: Mapping[str, str] | None = None,
    hosts: Sequence[Target] = (),
) -> list[ServiceOverview]:
    """Return the live services and the missing ``expected`` ones, sorted by stack and name.

    ``names`` maps node ids to the node names in the settings. ``hosts`` are the nodes to ask about data that a service
    may have left behind. Raises NoManager, EngineError.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    snapshot = retry_until(lambda: Snapshot.read(engine), deadline)
    by_id = {service.id: service for service in snapshot.services}
    names = {**node_names.by_id(snapshot.nodes), **(names or {})}
    stacks = {service.name: service.stack for service in expected}
    survey = Survey.of(snapshot, homes.read(engine, deadline), hosts, swarm.access)
    statuses = health.compute_statuses(with_history(snapshot.services, expected), snapshot.tasks, snapshot.nodes)
    found = [
        _overview(snapshot, by_id[status.service_id], status, names)
        if status.service_id
        else ServiceOverview(stacks[status.name], status, "", "", (), None)
        for status in compare(data_health.with_data(with_crash_loops(statuses, snapshot), survey), expected)
    ]
    return sorted(found, key=lambda service: (not service.stack, service.stack, service.status.name))


def _overview(snapshot: Snapshot, service: Service, status: ServiceStatus, names: Mapping[str, str]) -> ServiceOverview:
    running = snapshot.serving(service)
    failed = [task for task in snapshot.tasks_of(service) if task.has_failed]
    last = max(failed, key=lambda task: task.changed_at, default=None)
    return ServiceOverview(
        stack=service.spec.stack,
        status=status,
        image=service.spec.image,
        since=max((task.changed_at for task in running), default=""),
        nodes=tuple(sorted({names.get(task.node_id, "a removed node") for task in running})),
        failure=None
        if last is None
        else Failure(last.changed_at, names.get(last.node_id, "a removed node"), health.error_of(last)),
    )
