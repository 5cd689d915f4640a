"""Rebalance services after nodes come back online. Swarm never moves running tasks, so this takes a forced update.

A forced update restarts every task of a service according to its update policy. It is therefore used only if the tasks can
be spread more evenly, and not if a task would lose its data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import is_on_node
from proxmox_swarm.swarm.services import placement
from proxmox_swarm.swarm.services.home_choice import is_anywhere
from proxmox_swarm.swarm.services.local_data import LocalData
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.stuck_update import force_update
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT, Snapshot

EVEN = "even"
_UPDATING = ("updating", "rollback_started")
_NANO = 1_000_000_000


@dataclass(frozen=True)
class Plan:
    """The planned rebalance of one service.

    ``spread`` counts the running tasks by host name, and includes every node that can run one. ``untouched`` is the reason
    for skipping the service, or "" if it will be rebalanced.
    """

    service_id: str
    name: str
    spread: dict[str, int] = field(default_factory=dict)
    policy: str = ""
    untouched: str = ""

    @property
    def tasks(self) -> int:
        """The number of tasks that the rebalance restarts."""
        return sum(self.spread.values())


@dataclass(frozen=True)
class Outcome:
    """The result for one service: its spread before and after, and how many tasks moved to another node."""

    before: dict[str, int]
    after: dict[str, int]
    moved: int
    even: bool


def plan(swarm: Swarm, names: Sequence[str] = (), hosts: Sequence[Target] = ()) -> tuple[Plan, ...]:
    """Plan the rebalance of the named services, or of all services. The result is sorted by name.

    ``hosts`` are the nodes to ask where the data is. A named service is rebalanced even if it has node-local data.
    Raises NoManager, EngineError, and SwarmError for an unknown service name.
    """
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    snapshot = retry_until(lambda: _take_snapshot(engine), limit)
    by_name = {service["Spec"]["Name"]: service for service in snapshot.services}
    unknown = [name for name in names if name not in by_name]
    if unknown:
        raise SwarmError(
            "rebalancing services",
            cause=f"the swarm has no {form(unknown, 'service')} {', '.join(unknown)}; "
            f"existing services: {', '.join(sorted(by_name)) or 'none'}",
            hint="Use the full name, as `docker service ls` on a manager shows it.",
        )
    if names:
        return tuple(_plan(snapshot, by_name[name]) for name in sorted(names))
    return tuple(_plans(snapshot, hosts, swarm.access))


def uneven(snapshot: Snapshot, hosts: Sequence[Target], access: Access) -> tuple[Plan, ...]:
    """Return the plans for the services that need rebalancing, sorted by name."""
    return tuple(plan for plan in _plans(snapshot, hosts, access) if not plan.untouched)


def even_out(swarm: Swarm, chosen: Plan, *, timeout: float) -> Outcome:
    """Restart the tasks of one service, so that the scheduler places them again, and wait until its update has completed.

    Raises SwarmError if the update is paused, is rolled back, or takes longer than ``timeout`` seconds; NoManager,
    EngineError.
    """
    limit = swarm.deadline(timeout)
    engine = swarm.manager(limit).engine
    snapshot = retry_until(lambda: _take_snapshot(engine), limit)
    service = _find(snapshot, chosen)
    before = _plan(snapshot, service)
    if before.untouched:  # The service was rebalanced or has failed since the plan was made.
        return Outcome(before.spread, before.spread, 0, before.untouched == EVEN)
    placed = {task.get("Slot"): task["NodeID"] for task in _running(snapshot, service)}
    force_update(engine, chosen.service_id, limit)
    last: list[Any] = [None]

    def check_finished() -> Snapshot | None:
        try:
            engine = swarm.manager(swarm.deadline(1)).engine
            snapshot = _take_snapshot(engine)
        except OperationError as error:
            last[0] = error
            return None
        service = _find(snapshot, chosen)
        update = service.get("UpdateStatus") or {}
        last[0] = update.get("Message") or update.get("State") or "the update has not started"
        state = update.get("State")
        if state in ("paused", "rollback_paused", "rollback_completed"):
            raise _update_error(snapshot, chosen, str(last[0]))
        (status,) = health.compute_statuses([service], snapshot.tasks, snapshot.nodes)
        return snapshot if state == "completed" and status.whole else None

    finished = limit.poll(check_finished, 0.5)
    if finished is None:
        reason = last[0].cause if isinstance(last[0], OperationError) else last[0]
        raise SwarmError(
            f"rebalancing service {chosen.name}",
            cause=f"the update is still in progress after {timeout:.0f} s: {reason}",
            hint=f"The swarm continues the update; `docker service ps {chosen.name}` on a manager shows its progress.",
        )
    service = _find(finished, chosen)
    after = _plan(finished, service)
    moved = sum(placed.get(task.get("Slot")) not in (None, task["NodeID"]) for task in _running(finished, service))
    return Outcome(before.spread, after.spread, moved, after.untouched == EVEN)


def _take_snapshot(engine: EngineApi) -> Snapshot:
    return Snapshot(engine.services(), engine.tasks({}), engine.nodes())


def _find(snapshot: Snapshot, chosen: Plan) -> Json:
    for service in snapshot.services:
        if service["ID"] == chosen.service_id:
            return service
    raise SwarmError(f"rebalancing service {chosen.name}", cause="the service no longer exists")


def _running(snapshot: Snapshot, service: Json) -> list[Json]:
    """Return the running tasks of a service."""
    down = {node["ID"] for node in snapshot.nodes if nodes.state_of(node) == "down"}
    return [task for task in snapshot.tasks_of(service) if health.is_task_running(task, down)]


def _plans(snapshot: Snapshot, hosts: Sequence[Target], access: Access) -> list[Plan]:
    """Return the plans, sorted by name. A service is skipped unless the nodes confirm that it has no node-local data."""
    plans = {service["ID"]: _plan(snapshot, service) for service in snapshot.services}
    names = {node["ID"]: nodes.name_of(node, hosts) or nodes.hostname_of(node) for node in snapshot.nodes}
    moving = [one for one in snapshot.services if not plans[one["ID"]].untouched and not is_anywhere(one["Spec"])]
    ready = {names[node["ID"]] for node in snapshot.nodes if nodes.is_ready(node)}
    data = LocalData([one["Spec"] for one in moving], [host for host in hosts if host.node in ready], access)
    for service in moving:
        spec, sources = service["Spec"], {names.get(task["NodeID"], "") for task in _running(snapshot, service)}
        # A path that is shared on the tasks' nodes may be a plain folder on the node that a task moves to.
        targets = {names[node["ID"]] for node in snapshot.nodes if placement.is_schedulable(spec, node)}
        if local := data.local(spec, sources | targets):
            reason = f"uneven, but a moved task may start without the data in {', '.join(map(str, local))}"
        elif silent := data.silent(sources):
            reason = f"uneven, but {', '.join(silent)} could not be asked whether its tasks have data there"
        else:
            continue
        reason += f"; to rebalance it anyway, add --service {spec['Name']}"
        plans[service["ID"]] = replace(plans[service["ID"]], untouched=reason)
    return sorted(plans.values(), key=lambda plan: plan.name)


def _plan(snapshot: Snapshot, service: Json) -> Plan:
    spec = service["Spec"]
    mode = health.mode_of(service)
    if mode != "replicated":
        reason = "a job" if mode.endswith("-job") else "global: one task per node"
        return Plan(service["ID"], spec["Name"], untouched=reason)
    eligible = [node for node in snapshot.nodes if placement.is_schedulable(spec, node)]
    counts = Counter(task["NodeID"] for task in _running(snapshot, service))
    rooms = {node["ID"]: placement.room(spec, node, _other_tasks(snapshot, service, node)) for node in eligible}
    names = node_names.by_id(snapshot.nodes)
    spread = {
        names[node["ID"]]: counts[node["ID"]] for node in snapshot.nodes if node in eligible or counts.get(node["ID"])
    }
    reason = _skip_reason(snapshot, service, eligible, placement.is_even(spec, counts, rooms, eligible))
    return Plan(service["ID"], spec["Name"], dict(sorted(spread.items())), _describe_policy(spec), reason)


def _skip_reason(snapshot: Snapshot, service: Json, eligible: Sequence[Json], even: bool) -> str:
    (status,) = health.compute_statuses([service], snapshot.tasks, snapshot.nodes)
    if health.update_of(service) in _UPDATING:
        return "an update is in progress"
    if not status.whole:
        return f"not healthy: {status.progress}"
    if not eligible:
        return "no node can run its tasks at the moment"
    if len(eligible) == 1:
        return f"only {nodes.hostname_of(eligible[0])} can run it"
    return EVEN if even else ""


def _other_tasks(snapshot: Snapshot, service: Json, node: Json) -> list[Json]:
    return [
        task
        for task in snapshot.tasks
        if task.get("NodeID") == node["ID"] and task.get("ServiceID") != service["ID"] and is_on_node(task)
    ]


def _describe_policy(spec: Json) -> str:
    """Describe the service's update policy, using the engine's defaults for missing values."""
    update = spec.get("UpdateConfig") or {"Parallelism": 1}
    parallel = int(update.get("Parallelism") or 0)
    parts = [f"{parallel} at a time" if parallel else "all at once", update.get("Order") or "stop-first"]
    if delay := int(update.get("Delay") or 0):
        parts.append(f"{delay / _NANO:.0f} s apart")
    return ", ".join(parts)


def _update_error(snapshot: Snapshot, chosen: Plan, message: str) -> SwarmError:
    (status,) = health.compute_statuses([_find(snapshot, chosen)], snapshot.tasks, snapshot.nodes)
    # The status reason of a paused update already contains the engine's message.
    cause = status.reason if message in status.reason else "; ".join(filter(None, (message, status.reason)))
    return SwarmError(
        f"rebalancing service {chosen.name}",
        cause=cause,
        hint=f"`docker service ps --no-trunc {chosen.name}` on a manager shows its tasks. Fix the cause and run again.",
    )
