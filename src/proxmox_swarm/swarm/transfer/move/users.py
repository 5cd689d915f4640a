"""Stop and start the services whose data moves.

When a node loses a home's label, Swarm marks the tasks that need it as rejected, and the node stops them gracefully. The
restart policy then creates tasks that wait for the label (swarmkit manager/orchestrator/constraintenforcer and restart).
A service is updated only where that is not enough, because an update overwrites the version that a rollback restores.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import ONE_OFF
from proxmox_swarm.swarm.services.one_writer import STOP_TIMEOUT
from proxmox_swarm.swarm.services.rollout import health, lifetime
from proxmox_swarm.swarm.services.rollout.converge import CRASH_LOOP_FAILURES, MONITOR
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.stuck_update import force_update
from proxmox_swarm.swarm.transfer.move.request import Cluster

POLL = 0.5
#: The longest restart delay, in seconds, that a move waits for.
SHORT_DELAY = 10.0


def uses(mount: Mount, group: Sequence[Home]) -> bool:
    """Return whether a mount uses any of the data. A read-only view of a folder above the data does not count."""
    matches = mount.is_within if mount.read_only else mount.overlaps
    return mount.place().may_be_local and any(matches(Mount.of_key(home.key)) for home in group)


def live_tasks(snapshot: Snapshot, service: Service) -> list[Task]:
    """Return the tasks of a service that run, or that Swarm is going to run."""
    return [task for task in snapshot.tasks_of(service) if task.is_wanted and not task.has_ended]


def held(snapshot: Snapshot, group: Sequence[Home]) -> list[Service]:
    """Return the services whose constraints make them follow these homes."""
    return [service for service in _unfinished(snapshot) if homes.holding(service.spec, group)]


def using(snapshot: Snapshot, group: Sequence[Home]) -> list[Service]:
    """Return the services that mount any of the data, whether or not they follow it."""
    return [
        one
        for one in _unfinished(snapshot)
        if ONE_OFF not in one.spec.labels and any(uses(mount, group) for mount in mounts.of_service(one.spec))
    ]


def loose(snapshot: Snapshot, known: Sequence[Home], keys: Collection[str]) -> list[Service]:
    """Return the services that need a home for one of these keys, but have no constraint for it."""

    def lacking(spec: ServiceSpec) -> set[str]:
        return {mount.key for mount in needing_home(spec)} - {home.key for home in homes.holding(spec, known)}

    return [service for service in _unfinished(snapshot) if not lacking(service.spec).isdisjoint(keys)]


def _unfinished(snapshot: Snapshot) -> list[Service]:
    """Return the services except jobs, and one-shots that have ended by themselves. A move must not run those again."""

    def has_ended(service: Service) -> bool:
        newest = max(snapshot.tasks_of(service), key=lambda task: task.created_at, default=None)
        if newest is None or newest.state not in ("complete", "failed"):
            return False
        return lifetime.is_last(service.spec, newest) and lifetime.is_one_shot(service.spec, newest)

    unfinished = (service for service in snapshot.services if not service.spec.is_job and not has_ended(service))
    return sorted(unfinished, key=lambda service: service.name)


def nodes_of(cluster: Cluster, service: Service) -> set[str]:
    """Return the names of the nodes that had a task of the service when the move began."""
    ids = {task.node_id for task in live_tasks(cluster.before, service)}
    return {name for name, node in cluster.nodes.items() if node.id in ids}


def containers(cluster: Cluster, group: Sequence[Home], on: Collection[str]) -> dict[str, str]:
    """Return a description and the service of each running container that uses the data on these nodes."""
    found = {}
    for host in filter(None, map(cluster.responding, sorted(on))):
        engine = cluster.access.engine(host)
        running, volumes = engine.running_containers(), engine.volumes()
        for container in running:
            if any(uses(mount, group) for mount in mounts.of_container(container, volumes)):
                found[f"{container.name} on {host.node} ({container.state})"] = container.service
    return found


def stop(cluster: Cluster, services: Sequence[Service], group: Sequence[Home]) -> None:
    """Wait for the containers to exit, after their homes have lost their labels. The caller checks the result."""
    paused = {node.id for node in cluster.before.nodes if node.availability == "pause"}
    for service in services:
        tasks = live_tasks(cluster.before, service)
        # Swarm enforces no constraints on a paused node, and would still start a task that waits for its restart delay.
        stays = any(t.node_id in paused or t.desired_state == "ready" for t in tasks if t.node_id)
        if stays or service.spec.template.restart.max_attempts:  # A move must not use up an attempt.
            force_update(cluster.engine, service.id, cluster.limit)

    def have_stopped() -> bool | None:
        now = cluster.snapshot(services)
        placed = any(t.node_id and t.desired_state == "running" for s in services for t in live_tasks(now, s))
        return not (placed or containers(cluster, group, {home.node for home in group})) or None

    stop_deadline(cluster, services).poll(have_stopped, POLL)
    create_tasks(cluster, services)


def finish_stopping(cluster: Cluster, services: Sequence[Service], group: Sequence[Home]) -> None:
    """Wait for the containers of rejected tasks to exit. Swarm would start their successors beside them."""

    def have_exited() -> bool | None:
        now = cluster.snapshot(services)
        stopping = {one.name for one in services if not any(task.node_id for task in live_tasks(now, one))}
        return stopping.isdisjoint(containers(cluster, group, {home.node for home in group}).values()) or None

    cluster.swarm.clock.sleep(POLL)  # Swarm may not have noticed the missing label yet.
    with suppress(HostError):  # The services must start when their node is back.
        stop_deadline(cluster, services).poll(have_exited, POLL)


def stop_deadline(cluster: Cluster, services: Sequence[Service]) -> Deadline:
    """Return the deadline for the containers of these services to exit."""
    grace = [one.spec.template.stop_grace_period for one in services]
    return cluster.swarm.deadline(max(grace, default=0) + STOP_TIMEOUT)


def create_tasks(cluster: Cluster, services: Sequence[Service]) -> None:
    """Give each service a task that starts once its home has the label, if its restart policy does not do so soon."""

    def without_task() -> list[Service]:
        now, found = cluster.snapshot(services), []
        for service in services:
            # A scheduled service that already has a node keeps its schedule.
            spec, tasks = service.spec, live_tasks(now, service)
            waits = lifetime.is_scheduled(spec) and health.compute_statuses([service], now.tasks, now.nodes)[0].healthy
            if not any(
                t.desired_state == "running" or spec.template.restart.delay <= SHORT_DELAY or waits for t in tasks
            ):
                found.append(service)
        return found

    # Swarm needs a moment to replace a rejected task.
    if not cluster.swarm.deadline(2 * POLL).poll(lambda: not without_task() or None, POLL):
        for service in without_task():
            force_update(cluster.engine, service.id, cluster.limit)


def wait(cluster: Cluster, services: Sequence[Service], node: str, timeout: float) -> list[ServiceStatus]:
    """Wait until the services have run for a moment, on ``node`` if given. Return the status of those that have not.

    ``Convergence`` cannot be used here: it judges a service's last update, which may have been rolled back long ago.
    """
    deadline, ids = cluster.swarm.deadline(timeout), {service.id for service in services}
    earlier = {task.id for task in cluster.snapshot(services).tasks if task.has_ended}
    failures: dict[str, set[str]] = {service_id: set() for service_id in ids}
    steady = cluster.swarm.deadline(MONITOR + POLL)
    while ids:
        now = cluster.snapshot(services)
        current = [service.without_update() for service in now.services if service.id in ids]
        for service in current:
            failures[service.id] |= {t.id for t in now.tasks_of(service) if health.has_failed(service, t)} - earlier
        # A service that was away from its home still runs there for a moment.
        tasks = [t for t in now.tasks if not (node and t.is_running) or t.node_id == cluster.nodes[node].id]
        down = [status for status in health.compute_statuses(current, tasks, now.nodes) if not status.healthy]
        have_failed = all(len(failures[one.service_id]) >= (1 if one.stopped else CRASH_LOOP_FAILURES) for one in down)
        if deadline.over or (have_failed if down else steady.over):
            return down
        if down:
            steady = cluster.swarm.deadline(MONITOR + POLL)
        deadline.clock.sleep(POLL)
    return []
