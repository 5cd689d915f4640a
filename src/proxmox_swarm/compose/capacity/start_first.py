"""Find start-first updates that have no node for the new task. The engine would wait forever.

Source: swarmkit manager/orchestrator/update/updater.go.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from proxmox_swarm.compose.capacity import conflicts
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, matching_nodes, schedulable_nodes
from proxmox_swarm.compose.capacity.demand import demand_of, needs_of
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.placement import room


def starts_first(spec: ServiceSpec, *, rollback: bool = False) -> bool:
    """Return whether a service has tasks and its updates (or its rollbacks) are start-first."""
    policy = spec.rollback_policy if rollback else spec.update_policy
    return policy.starts_first and (spec.is_global or spec.replicas != 0)


def without_room(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> list[str]:
    """Return why one more task would not fit while the service runs as declared, or an empty list if it would."""
    possible = [node.as_listed() for node in matching_nodes(spec, nodes)]

    def is_full(part: ServiceSpec) -> bool:
        rooms = [room(part, node, []) for node in possible]
        return min(rooms) < 2 if spec.mode == "global" else sum(rooms) <= spec.replicas

    if not possible or not is_full(spec):
        return []
    needs = dict(needs_of(spec))
    return [text for text, part in needs.items() if is_full(part)] or list(needs)


def blocked(old: ServiceSpec, new: ServiceSpec, nodes: Sequence[DeclaredNode]) -> list[str]:
    """Return why a ``new`` task cannot fit next to the ``old`` tasks in any placement, or an empty list if it may."""
    before, after = schedulable_nodes(old, nodes), schedulable_nodes(new, nodes)
    limit = new.template.max_per_node or None

    def tasks_to_fill(node: DeclaredNode, maximum: int) -> int:
        """Return how many old tasks leave no room for a new one on a node, or a huge number if ``maximum`` is too few."""
        listed = node.as_listed()
        maximum = min(maximum, room(old, listed, []))
        full = (n for n in range(maximum + 1) if n == limit or not room(new, listed, [old] * n))
        return next(full, 1 << 30)

    if new.mode == "global":
        limit = None
        # One full node blocks a global service, so ignore nodes that a rule-based label excludes.
        running = [node for node in after if node in before and matching_nodes(old, [node.with_last_labels()])]
        is_blocked = any(tasks_to_fill(node, 1) == 1 for node in running)
    else:
        # Tasks above the new count are removed, and so are those on nodes that the new constraints exclude.
        staying = min(old.replicas, new.replicas)
        same_nodes = bool(after) and before == after and any(needs_of(new))
        is_blocked = same_nodes and _all_full([tasks_to_fill(node, staying) for node in after], old, after, staying)
    return (without_room(new, nodes) or [text for text, _ in needs_of(new)]) if is_blocked else []


def crowded(
    name: str, old: ServiceSpec, services: Mapping[str, ServiceSpec], nodes: Sequence[DeclaredNode]
) -> list[str]:
    """Return why one more task of a service with unchanged requirements does not fit next to the other ``services``."""
    new = services[name]
    own, before = demand_of(name, new, nodes), demand_of(name, old, nodes)
    if not own.tasks or own.tasks != before.tasks or dict(needs_of(old)).keys() != dict(needs_of(new)).keys():
        return []
    others = [demand_of(other, spec, nodes) for other, spec in services.items() if other != name and not spec.is_job]
    # A global service has one group per node, and needs the extra room on one node at a time.
    for group in own.tasks if any(needs_of(new)) else ():
        demands = [*others, replace(own, tasks=own.tasks + Counter([group]))]
        if found := [*conflicts.host_ports(demands), *conflicts.reservations(demands, nodes)]:
            return found
    return []


def _all_full(filling: Sequence[int], old: ServiceSpec, nodes: Sequence[DeclaredNode], tasks: int) -> bool:
    """Return whether every node has enough old tasks to be full, even if the other nodes run as many as they can."""
    rooms = [min(tasks, room(old, node.as_listed(), [])) for node in nodes]
    others = sum(rooms)
    return all(tasks - (others - own) >= needed for own, needed in zip(rooms, filling, strict=True))
