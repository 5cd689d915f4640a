"""Find services that fit the cluster individually but not together, because of ports or resource reservations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from proxmox_swarm.common.plural import form
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, names
from proxmox_swarm.compose.capacity.demand import CPU, MEMORY, Demand
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def ingress_ports(services: Mapping[str, ServiceSpec]) -> list[str]:
    """Return an error for each ingress port that a second service also publishes, which the engine would reject.

    Source: swarmkit manager/controlapi/service.go, checkPortConflicts.
    """
    users: dict[str, dict[str, bool]] = {}
    for name, spec in services.items():
        for published in spec.fixed_ports:
            users.setdefault(published.number, {})[name] = published.on_host
    found = []
    for port, by_name in users.items():
        owner = next((name for name, on_host in by_name.items() if not on_host), None)
        others = [name for name in by_name if name != owner]
        if owner and others:
            found.append(
                f"port {port}: {owner} publishes it on every node (mode ingress), so {names(others)} cannot publish it"
            )
    return found


def host_ports(demands: Sequence[Demand]) -> list[str]:
    """Return an error for each host-mode port whose tasks outnumber the nodes that can run them."""
    users: dict[str, list[Demand]] = {}
    for demand in demands:
        for port in {published.number for published in demand.spec.host_ports}:
            users.setdefault(port, []).append(demand)
    found = []
    for port, publishing in users.items():
        services, nodes = _unplaceable(publishing)
        if services:
            found.append(
                f"port {port}: {names(sorted(services))} {form(services, 'needs', 'need')} it on {names(sorted(nodes))}, "
                "but in mode host only one task per node can publish it"
            )
    return found


def reservations(demands: Sequence[Demand], nodes: Sequence[DeclaredNode]) -> list[str]:
    """Return an error for each set of nodes, or the whole cluster, whose tasks reserve more than its capacity.

    A task counts toward a set of nodes only if it can run nowhere else.
    """
    everywhere = frozenset(node.name for node in nodes)
    groups = {everywhere, *(possible for demand in demands for possible in demand.tasks)}
    found = []
    for resource in (CPU, MEMORY):
        reported = set[frozenset[str]]()
        for group in sorted(groups, key=lambda group: (len(group), sorted(group))):
            available = sum(resource.of(node.capacity) for node in nodes if node.name in group)
            needs = {
                demand.name: resource.of(demand.spec.template.reservations)
                * sum(count for possible, count in demand.tasks.items() if possible <= group)
                for demand in demands
            }
            users = sorted(filter(needs.get, needs), key=lambda name: -needs[name])
            if sum(needs.values()) > available and frozenset(users) not in reported:
                reported.add(frozenset(users))  # Global services overload every node alike, so report only one node.
                found.append(
                    f"{names(node for node in nodes if node.name in group)}: {resource.describe(sum(needs.values()))} "
                    f"reserved, but only {available / resource.unit:.3g} available: "
                    + names(f"{needs[name] / resource.unit:.4g} by {name}" for name in users)
                )
    return found


def _unplaceable(demands: Sequence[Demand]) -> tuple[set[str], set[str]]:
    """Return the services that cannot be placed if each task needs its own node, and the nodes they compete for."""
    holders: dict[str, tuple[str, frozenset[str]]] = {}

    def place(service: str, possible: frozenset[str], tried: set[str]) -> bool:
        """Find a node, moving other tasks that have a choice (augmenting paths in a bipartite graph)."""
        for node in sorted(possible - tried):
            if node in tried:
                continue
            tried.add(node)
            if node not in holders or place(*holders[node], tried):
                holders[node] = (service, possible)
                return True
        return False

    services, nodes = set[str](), set[str]()
    for demand in demands:
        for possible, count in demand.tasks.items():
            for _ in range(count):
                tried = set[str]()
                if not place(demand.name, possible, tried):
                    services |= {demand.name, *(holders[node][0] for node in tried)}
                    nodes |= tried
                    break
    return services, nodes
