"""Rebalance services after nodes come back online. Swarm never moves running tasks, so this takes a forced update.

A forced update restarts every task of a service according to its update policy. It is therefore used only if the tasks can
be spread more evenly, and not if a task would lose its data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data.home_choice import is_anywhere
from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot
from proxmox_swarm.swarm.objects import placement
from proxmox_swarm.swarm.services import restart
from proxmox_swarm.swarm.services.one_writer import Report, quiet
from proxmox_swarm.swarm.services.restart_loss import LocalData
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from proxmox_swarm.swarm.services.rollout.stuck_update import force_update
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

EVEN = "even"


@dataclass(frozen=True)
class Plan:
    """The planned rebalance of one service.

    ``spread`` counts the running tasks by host name, and includes every node that can run one. ``skip_reason`` is the reason
    for skipping the service, or "" if it will be rebalanced.
    """

    service_id: str
    name: str
    spread: dict[str, int] = field(default_factory=dict)
    policy: str = ""
    skip_reason: str = ""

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
    snapshot = _read(swarm)
    by_name = {service.name: service for service in snapshot.services}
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
    return tuple(plan for plan in _plans(snapshot, hosts, access) if not plan.skip_reason)


def even_out(swarm: Swarm, chosen: Plan, *, timeout: float, report: Report = quiet) -> Outcome:
    """Restart the tasks of one service, so that the scheduler places them again, and wait until its update has completed.

    Raises SwarmError if the update is paused, is rolled back, or takes longer than ``timeout`` seconds; NoManager,
    EngineError.
    """
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    snapshot = retry_until(lambda: Snapshot.read(engine), deadline)
    service = _find(snapshot, chosen)
    before = _plan(snapshot, service)
    if before.skip_reason:  # The service was rebalanced or has failed since the plan was made.
        return Outcome(before.spread, before.spread, 0, before.skip_reason == EVEN)
    placed = {task.slot: task.node_id for task in snapshot.serving(service)}
    deadline = force_update(engine, chosen.service_id, deadline, report)
    try:
        restart.wait(engine, swarm.id, service, snapshot.tasks_of(service), deadline)
    except ServiceNotConverged as error:
        raise _update_error(_read(swarm, Scope.of(service.id)), chosen, error, deadline) from error
    finished = _read(swarm)
    service = _find(finished, chosen)
    after = _plan(finished, service)
    moved = sum(placed.get(task.slot) not in (None, task.node_id) for task in finished.serving(service))
    return Outcome(before.spread, after.spread, moved, after.skip_reason == EVEN)


def _read(swarm: Swarm, scope: Scope = EVERYTHING) -> Snapshot:
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    return retry_until(lambda: Snapshot.read(engine, scope), deadline)


def _find(snapshot: Snapshot, chosen: Plan) -> Service:
    if service := snapshot.service(chosen.service_id):
        return service
    raise SwarmError(f"rebalancing service {chosen.name}", cause="the service no longer exists")


def _plans(snapshot: Snapshot, hosts: Sequence[Target], access: Access) -> list[Plan]:
    """Return the plans, sorted by name. A service is skipped unless the nodes confirm that it has no node-local data."""
    plans = {service.id: _plan(snapshot, service) for service in snapshot.services}
    names = {node.id: nodes.name_of(node, hosts) or node.hostname for node in snapshot.nodes}
    moving = [one for one in snapshot.services if not plans[one.id].skip_reason and not is_anywhere(one.spec)]
    ready = {names[node.id] for node in snapshot.nodes if node.is_ready}
    data = LocalData([one.spec for one in moving], [host for host in hosts if host.node in ready], access)
    for service in moving:
        spec, sources = service.spec, {names.get(task.node_id, "") for task in snapshot.serving(service)}
        # A path that is shared on the tasks' nodes may be a plain folder on the node that a task moves to.
        targets = {names[node.id] for node in snapshot.nodes if placement.is_schedulable(spec, node)}
        if local := data.local(spec, sources | targets):
            reason = f"uneven, but a moved task may start without the data in {', '.join(map(str, local))}"
        elif silent := data.silent(sources):
            reason = f"uneven, but {', '.join(silent)} could not be asked whether its tasks have data there"
        else:
            continue
        reason += f"; to rebalance it anyway, add --service {spec.name}"
        plans[service.id] = replace(plans[service.id], skip_reason=reason)
    return sorted(plans.values(), key=lambda plan: plan.name)


def _plan(snapshot: Snapshot, service: Service) -> Plan:
    spec = service.spec
    if spec.mode != "replicated":
        reason = "a job" if spec.is_job else "global: one task per node"
        return Plan(service.id, spec.name, skip_reason=reason)
    eligible = [node for node in snapshot.nodes if placement.is_schedulable(spec, node)]
    counts = Counter(task.node_id for task in snapshot.serving(service))
    rooms = {
        node.id: placement.room(spec, node, [task for task in snapshot.tasks_on(node) if task.service_id != service.id])
        for node in eligible
    }
    names = node_names.by_id(snapshot.nodes)
    spread = {names[node.id]: counts[node.id] for node in snapshot.nodes if node in eligible or counts.get(node.id)}
    reason = _skip_reason(snapshot, service, eligible, placement.is_even(spec, counts, rooms, eligible))
    return Plan(service.id, spec.name, dict(sorted(spread.items())), _describe_policy(spec), reason)


def _skip_reason(snapshot: Snapshot, service: Service, eligible: Sequence[Node], even: bool) -> str:
    (status,) = health.compute_statuses([service], snapshot.tasks, snapshot.nodes)
    if service.update.in_progress:
        return "an update is in progress"
    if not status.healthy:
        return f"not healthy: {status.progress}"
    if not eligible:
        return "no node can run its tasks at the moment"
    if len(eligible) == 1:
        return f"only {eligible[0].hostname} can run it"
    return EVEN if even else ""


def _describe_policy(spec: ServiceSpec) -> str:
    """Describe the service's update policy, using the engine's defaults for missing values."""
    policy = spec.update_policy
    parts = [
        f"{policy.parallelism} at a time" if policy.parallelism else "all at once",
        "start-first" if policy.starts_first else "stop-first",
    ]
    if policy.delay:
        parts.append(f"{policy.delay:.0f} s apart")
    return ", ".join(parts)


def _update_error(snapshot: Snapshot, chosen: Plan, error: ServiceNotConverged, deadline: Deadline) -> SwarmError:
    """Return the error for a failed rebalance. A deployment's advice does not apply, because no version has changed."""
    service = _find(snapshot, chosen)
    update, cause = service.update, error.cause
    message = update.message or update.state or "the update has not started"
    if update.is_paused or update.state == "rollback_completed":
        (status,) = health.compute_statuses([service], snapshot.tasks, snapshot.nodes)
        # The status reason of a paused update already contains the engine's message.
        cause = status.reason if message in status.reason else "; ".join(filter(None, (message, status.reason)))
    elif deadline.over:
        return SwarmError(
            f"rebalancing service {chosen.name}",
            cause=f"the update is still in progress after {deadline.seconds:.0f} s: {message}",
            hint=f"The swarm continues the update; `docker service ps {chosen.name}` on a manager shows its progress.",
        )
    return SwarmError(
        f"rebalancing service {chosen.name}",
        cause=cause,
        hint=f"`docker service ps --no-trunc {chosen.name}` on a manager shows its tasks. Fix the cause and run again.",
    )
