"""Summarize each service of a swarm: its image, its start time, its nodes and its last failure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import state_of, time_of
from proxmox_swarm.swarm.objects import homes
from proxmox_swarm.swarm.services.data_survey import Survey
from proxmox_swarm.swarm.services.expected import ExpectedService, compare, with_history
from proxmox_swarm.swarm.services.images import image_of
from proxmox_swarm.swarm.services.labels import STACK
from proxmox_swarm.swarm.services.rollout import data_health, health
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
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    services, all_nodes, tasks = retry_until(lambda: (engine.services(), engine.nodes(), engine.tasks({})), limit)
    by_id = {service["ID"]: service for service in services}
    names = {**node_names.by_id(all_nodes), **(names or {})}
    down = {node["ID"] for node in all_nodes if nodes.state_of(node) == "down"}
    stacks = {service.name: service.stack for service in expected}
    survey = Survey.of(services, all_nodes, tasks, homes.read(engine, limit), hosts, swarm.access)
    statuses = health.compute_statuses(with_history(services, expected), tasks, all_nodes)
    found = [
        _overview(
            by_id[status.service_id], status, [t for t in tasks if t.get("ServiceID") == status.service_id], names, down
        )
        if status.service_id
        else ServiceOverview(stacks[status.name], status, "", "", (), None)
        for status in compare(data_health.with_data(statuses, survey), expected)
    ]
    return sorted(found, key=lambda service: (not service.stack, service.stack, service.status.name))


def _overview(
    service: Json, status: ServiceStatus, tasks: Sequence[Json], names: Mapping[str, str], down: Collection[str]
) -> ServiceOverview:
    running = [task for task in tasks if health.is_task_running(task, down)]
    failed = [task for task in tasks if state_of(task) in ("failed", "rejected")]
    last = max(failed, key=time_of, default=None)
    return ServiceOverview(
        stack=(service["Spec"].get("Labels") or {}).get(STACK, ""),
        status=status,
        image=image_of(service["Spec"]),
        since=max(map(time_of, running), default=""),
        nodes=tuple(sorted({names.get(task["NodeID"], "a removed node") for task in running})),
        failure=None
        if last is None
        else Failure(time_of(last), names.get(last.get("NodeID") or "", "a removed node"), health.error_of(last)),
    )
