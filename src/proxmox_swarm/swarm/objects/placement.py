"""Determine which nodes can run a task of a service, and whether its tasks are spread evenly over them.

The rules are those of swarmkit's scheduler (manager/scheduler/filter.go). Plugins, generic resources and cluster
volumes are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from proxmox_swarm.swarm.engine.constraint import NodeKey
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task

BUILT_FOR = "its image is built for"
#: A number of tasks that no node ever reaches, used for "unlimited".
NO_LIMIT = 1 << 31


def may_run(spec: ServiceSpec, node: Node) -> bool:
    """Return whether the service's constraints and platforms allow the node, regardless of the node's state."""
    platforms = spec.template.platforms
    return _meets_constraints(spec, node) and (not platforms or any(one.matches(node) for one in platforms))


def wrong_architecture(spec: ServiceSpec, all_nodes: Iterable[Node]) -> str:
    """Describe the mismatch if the image supports none of the nodes that the constraints allow. Otherwise return ""."""
    allowed = [node for node in all_nodes if _meets_constraints(spec, node)]
    if not allowed or any(may_run(spec, node) for node in allowed):
        return ""
    # A build's attestations are listed as images for the platform unknown/unknown.
    built = {f"{one.os}/{one.architecture or 'arm'}" for one in spec.template.platforms} - {"unknown/unknown"}
    node_platforms = {f"{node.os}/{node.architecture}" for node in allowed}
    return (
        f"{BUILT_FOR} {', '.join(sorted(built))}, and the nodes that may run it are {', '.join(sorted(node_platforms))}"
    )


def is_schedulable(spec: ServiceSpec, node: Node) -> bool:
    """Return whether the scheduler could assign a new task of the service to the node, ignoring resources and ports."""
    return node.is_schedulable and may_run(spec, node)


def room(spec: ServiceSpec, node: Node, others: Sequence[Task | ServiceSpec]) -> int:
    """Return how many tasks of the service fit on a node.

    ``others`` are the node's unfinished tasks of other services. A spec stands for one future task.
    """
    need, limits = spec.template.reservations, [spec.template.max_per_node or NO_LIMIT]
    taken = [other.template.reservations for other in others] if any(need) else []
    if need.nano_cpus:
        limits.append((node.nano_cpus - sum(one.nano_cpus for one in taken)) // need.nano_cpus)
    if need.memory_bytes:
        limits.append((node.memory_bytes - sum(one.memory_bytes for one in taken)) // need.memory_bytes)
    if ports := set(spec.host_ports):
        limits.append(1 if all(ports.isdisjoint(other.host_ports) for other in others) else 0)
    return max(0, min(limits))


def is_even(spec: ServiceSpec, counts: Mapping[str, int], rooms: Mapping[str, int], eligible: Sequence[Node]) -> bool:
    """Return whether the tasks are spread so evenly that moving one would not improve the balance.

    ``counts`` is the number of the service's tasks by node id, and ``rooms`` the number that fits. As in the scheduler,
    placement preferences come first: they group the nodes by label value, and the groups are balanced before their nodes.
    """
    return _is_spread_evenly(spec.template.spread_over, counts, rooms, eligible)


def _meets_constraints(spec: ServiceSpec, node: Node) -> bool:
    return all(constraint.matches(node) for constraint in spec.constraints)


def _is_spread_evenly(
    preferences: Sequence[NodeKey], counts: Mapping[str, int], rooms: Mapping[str, int], eligible: Sequence[Node]
) -> bool:
    if not preferences:
        return _is_balanced([(counts.get(node.id, 0), rooms[node.id]) for node in eligible])
    groups: dict[str, list[Node]] = {}
    for node in eligible:
        groups.setdefault(preferences[0].value_on(node), []).append(node)
    sums = [(sum(counts.get(n.id, 0) for n in group), sum(rooms[n.id] for n in group)) for group in groups.values()]
    return _is_balanced(sums) and all(
        _is_spread_evenly(preferences[1:], counts, rooms, group) for group in groups.values()
    )


def _is_balanced(places: Sequence[tuple[int, int]]) -> bool:
    """Return whether no node or group has at least two tasks more than another that has spare capacity."""
    return not any(high - low > 1 and low < space for high, _ in places for low, space in places)
