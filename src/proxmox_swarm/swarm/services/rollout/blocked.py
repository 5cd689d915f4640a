"""Diagnose tasks that have no node or no IP address: whether waiting can help, and which network is the cause."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.swarm.engine import offline_label
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run, room
from proxmox_swarm.swarm.services.rollout import health

#: The error of a node that got no IP address for itself in a network (moby daemon/cluster/executor/container/adapter.go).
EXHAUSTED = "ip addresses may be exhausted"
_ACTIVE_DESIRED_STATES = ("ready", "running")


def tasks_of(snapshot: Snapshot, service: Service) -> list[Task]:
    """Return the service's tasks that have no node or no IP address, or an empty list while another task is starting."""
    tasks = snapshot.tasks_of(service)
    exhausted = [task for task in tasks if EXHAUSTED in health.error_of(task)]
    retried = {task.place for task in exhausted}
    found = []
    for task in tasks:
        if task.desired_state not in _ACTIVE_DESIRED_STATES:
            continue
        if task.is_unassigned or (task.place in retried and task.is_starting):
            found.append(task)
        elif task.is_starting:
            return []
    return found


def circumstances(snapshot: Snapshot, service: Service) -> object:
    """Return a value that changes whenever something happens that could give the tasks a node or an IP address."""
    return (
        {other.id: other.spec for other in snapshot.services},
        {node.id: (node.state, node.raw_spec) for node in snapshot.nodes},
        sum(task.is_running for task in snapshot.tasks_of(service)),
    )


def may_clear(snapshot: Snapshot, service: Service, all_tasks: Sequence[Task]) -> bool:
    """Return whether capacity may become free: a node may return, a task is stopping, or an update or a job is running."""
    expected = [node for node in snapshot.nodes if not node.is_ready and not offline_label.is_offline(node)]
    if any(may_run(service.spec, node) for node in expected):
        return True
    ready = {node.id for node in snapshot.nodes if node.is_ready}
    for task in all_tasks:
        if task.is_running and task.node_id in ready and task.desired_state not in _ACTIVE_DESIRED_STATES:
            return True
    others = [other for other in snapshot.services if other.id != service.id]
    if any(one.update.in_progress and not tasks_of(snapshot, one) for one in others):
        return True
    return any(
        status.is_job and status.running
        for status in health.compute_statuses(snapshot.services, snapshot.tasks, snapshot.nodes)
    )


def has_room(snapshot: Snapshot, service: Service, all_tasks: Sequence[Task]) -> bool:
    """Return whether any node could run one more task of the service now."""
    for node in snapshot.nodes:
        on_node = [task for task in all_tasks if task.node_id == node.id and task.is_on_node]
        others = [task for task in on_node if task.service_id != service.id]
        if is_schedulable(service.spec, node) and room(service.spec, node, others) > len(on_node) - len(others):
            return True
    return False


def networks_at_fault(engine: EngineApi, service: Service) -> str:
    """Explain which network cannot give the service's tasks an IP address, or return "" if it has no networks.

    Raises OperationError.

    The engine creates a network whose subnet it cannot allocate, and shows it without driver and subnet (moby
    daemon/cluster/convert/network.go takes both from the allocation).
    """
    all_networks = [network for network in engine.networks() if network.is_swarm_scoped]
    attached = [network for network in all_networks if network.id in service.spec.networks]
    for network in attached:
        if not network.driver:
            taken = ", ".join(_describe_network(other) for other in all_networks if other.driver)
            reason = f"its subnet overlaps another subnet, or the address pool is exhausted; in use: {taken}"
            return f"network {network.name} has no addresses: {reason}"
    return f"no free address in network {' or '.join(map(_describe_network, attached))}" if attached else ""


def _describe_network(network: Network) -> str:
    subnets = ", ".join(network.subnets)
    return f"{network.name} ({subnets})" if subnets else network.name
