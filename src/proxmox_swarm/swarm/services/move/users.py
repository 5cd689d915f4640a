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
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.tasks import ENDED, state_of
from proxmox_swarm.swarm.objects import homes, locations, mounts, volume_names
from proxmox_swarm.swarm.objects.homes import Home
from proxmox_swarm.swarm.objects.mounts import Mount
from proxmox_swarm.swarm.services.home_choice import is_job, needing_home
from proxmox_swarm.swarm.services.move.request import Cluster
from proxmox_swarm.swarm.services.rollout import health, lifetime
from proxmox_swarm.swarm.services.rollout.converge import CRASH_LOOP_FAILURES, MONITOR
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.stuck_update import force_update
from proxmox_swarm.swarm.services.rollout.watch import Snapshot

POLL = 0.5
#: Seconds to wait for a container to exit, in addition to its service's stop_grace_period.
STOP_TIMEOUT = 60.0
#: The longest restart delay, in seconds, that a move waits for.
SHORT_DELAY = 10.0


def name_of(service: Json) -> str:
    """Return a service's name."""
    return str(service["Spec"]["Name"])


def overlap(key: str, other: str) -> bool:
    """Return whether two keys name the same data, or one is a folder that contains the other."""
    return mounts.is_within(key, other) or mounts.is_within(other, key)


def uses(mount: Mount, group: Sequence[Home]) -> bool:
    """Return whether a mount uses any of the data. A read-only view of a folder above the data does not count."""
    matches = mounts.is_within if mount.read_only else overlap
    return bool(mount.key and mount.place().may_be_local) and any(
        matches(mount.key, home.key) or volume_names.may_expand_to(home.key, mount.source) for home in group
    )


def live_tasks(snapshot: Snapshot, service: Json) -> list[Json]:
    """Return the tasks of a service that run, or that Swarm is going to run."""
    wanted = (task for task in snapshot.tasks_of(service) if task["DesiredState"] not in ("shutdown", "remove"))
    return [task for task in wanted if state_of(task) not in ENDED]


def held(snapshot: Snapshot, group: Sequence[Home]) -> list[Json]:
    """Return the services whose constraints make them follow these homes."""
    return [service for service in _unfinished(snapshot) if homes.holding(service["Spec"], group)]


def loose(snapshot: Snapshot, known: Sequence[Home], keys: Collection[str]) -> list[Json]:
    """Return the services that need a home for one of these keys, but have no constraint for it."""

    def lacking(spec: Json) -> set[str]:
        return {mount.key for mount in needing_home(spec)} - {home.key for home in homes.holding(spec, known)}

    return [service for service in _unfinished(snapshot) if not lacking(service["Spec"]).isdisjoint(keys)]


def _unfinished(snapshot: Snapshot) -> list[Json]:
    """Return the services except jobs, and one-shots that have ended by themselves. A move must not run those again."""

    def has_ended(service: Json) -> bool:
        newest = max(snapshot.tasks_of(service), key=lambda task: str(task.get("CreatedAt")), default={})
        is_last = state_of(newest) in ("complete", "failed") and lifetime.is_last(service["Spec"], newest)
        return is_last and lifetime.is_one_shot(service["Spec"], newest)

    return sorted((one for one in snapshot.services if not is_job(one["Spec"]) and not has_ended(one)), key=name_of)


def nodes_of(cluster: Cluster, service: Json) -> set[str]:
    """Return the names of the nodes that had a task of the service when the move began."""
    ids = {task.get("NodeID") for task in live_tasks(cluster.before, service)}
    return {name for name, node in cluster.nodes.items() if node["ID"] in ids}


def containers(cluster: Cluster, group: Sequence[Home], on: Collection[str]) -> dict[str, str]:
    """Return a description and the service of each running container that uses the data on these nodes."""
    found = {}
    for host in filter(None, map(cluster.responding, sorted(on))):
        engine = cluster.access.engine(host)
        running, volumes = engine.running_containers(), engine.listing("volumes")
        for container in running:
            if any(uses(mount, group) for mount in mounts.of_container(container, volumes)):
                description = f"{container['Names'][0].lstrip('/')} on {host.node} ({container['State']})"
                found[description] = (container.get("Labels") or {}).get(locations.SERVICE, "")
    return found


def stop(cluster: Cluster, services: Sequence[Json], group: Sequence[Home]) -> None:
    """Wait for the containers to exit, after their homes have lost their labels. The caller checks the result."""
    paused = {node["ID"] for node in cluster.before.nodes if nodes.availability_of(node) == "pause"}
    for service in services:
        template, tasks = service["Spec"]["TaskTemplate"], live_tasks(cluster.before, service)
        # Swarm enforces no constraints on a paused node, and would still start a task that waits for its restart delay.
        stays = any(t["NodeID"] in paused or t["DesiredState"] == "ready" for t in tasks if t.get("NodeID"))
        if stays or (template.get("RestartPolicy") or {}).get("MaxAttempts"):  # A move must not use up an attempt.
            force_update(cluster.engine, service["ID"], cluster.limit)

    def have_stopped() -> bool | None:
        now = cluster.snapshot()
        placed = any(t.get("NodeID") and t["DesiredState"] == "running" for s in services for t in live_tasks(now, s))
        return not (placed or containers(cluster, group, {home.node for home in group})) or None

    _stop_deadline(cluster, services).poll(have_stopped, POLL)
    create_tasks(cluster, services)


def finish_stopping(cluster: Cluster, services: Sequence[Json], group: Sequence[Home]) -> None:
    """Wait for the containers of rejected tasks to exit. Swarm would start their successors beside them."""

    def have_exited() -> bool | None:
        now = cluster.snapshot()
        stopping = {name_of(one) for one in services if not any(task.get("NodeID") for task in live_tasks(now, one))}
        return stopping.isdisjoint(containers(cluster, group, {home.node for home in group}).values()) or None

    cluster.swarm.clock.sleep(POLL)  # Swarm may not have noticed the missing label yet.
    with suppress(HostError):  # The services must start when their node is back.
        _stop_deadline(cluster, services).poll(have_exited, POLL)


def _stop_deadline(cluster: Cluster, services: Sequence[Json]) -> Deadline:
    grace = [one["Spec"]["TaskTemplate"]["ContainerSpec"].get("StopGracePeriod") or 0 for one in services]
    return cluster.swarm.deadline(max(grace, default=0) / 1e9 + STOP_TIMEOUT)


def create_tasks(cluster: Cluster, services: Sequence[Json]) -> None:
    """Give each service a task that starts once its home has the label, if its restart policy does not do so soon."""

    def without_task() -> list[Json]:
        now, found = cluster.snapshot(), []
        for service in services:
            # A scheduled service that already has a node keeps its schedule.
            spec, tasks = service["Spec"], live_tasks(now, service)
            waits = lifetime.is_scheduled(spec) and health.compute_statuses([service], now.tasks, now.nodes)[0].whole
            if not any(
                t["DesiredState"] == "running" or lifetime.delay_of(spec) <= SHORT_DELAY or waits for t in tasks
            ):
                found.append(service)
        return found

    # Swarm needs a moment to replace a rejected task.
    if not cluster.swarm.deadline(2 * POLL).poll(lambda: not without_task() or None, POLL):
        for service in without_task():
            force_update(cluster.engine, service["ID"], cluster.limit)


def wait(cluster: Cluster, services: Sequence[Json], node: str, timeout: float) -> list[ServiceStatus]:
    """Wait until the services have run on the node for a moment, and return the status of those that have not.

    ``Convergence`` cannot be used here: it judges a service's last update, which may have been rolled back long ago.
    """
    limit, ids = cluster.swarm.deadline(timeout), {service["ID"] for service in services}
    earlier = {task["ID"] for task in cluster.snapshot().tasks if state_of(task) in ENDED}
    failures: dict[str, set[str]] = {service_id: set() for service_id in ids}
    steady = cluster.swarm.deadline(MONITOR + POLL)
    while ids:
        now = cluster.snapshot()
        current = [{**service, "UpdateStatus": None} for service in now.services if service["ID"] in ids]
        for service in current:
            failures[service["ID"]] |= {
                t["ID"] for t in now.tasks_of(service) if health.has_failed(service, t)
            } - earlier
        # A service that was away from its home still runs there for a moment.
        tasks = [t for t in now.tasks if state_of(t) != "running" or t["NodeID"] == cluster.nodes[node]["ID"]]
        down = [status for status in health.compute_statuses(current, tasks, now.nodes) if not status.whole]
        have_failed = all(len(failures[one.service_id]) >= (1 if one.stopped else CRASH_LOOP_FAILURES) for one in down)
        if limit.over or (have_failed if down else steady.over):
            return down
        if down:
            steady = cluster.swarm.deadline(MONITOR + POLL)
        limit.clock.sleep(POLL)
    return []
