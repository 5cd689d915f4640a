"""Services that each fit the cluster but not together: they need the same port, or reserve more than the nodes have."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from proxmox_swarm.compose.capacity.constraints import DeclaredNode, names
from proxmox_swarm.compose.capacity.demand import RESOURCES, Demand, per_task
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services.ports import published


def ingress_ports(services: Mapping[str, Json]) -> list[str]:
    """Ports that one service publishes on every node and another one anywhere: the engine rejects the second.

    Source: swarmkit manager/controlapi/service.go, checkPortConflicts.
    """
    users: dict[str, dict[str, bool]] = {}
    for name, spec in services.items():
        for port, on_host in published(spec):
            users.setdefault(port, {})[name] = on_host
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
    """Ports in mode host with more tasks than nodes, wherever the tasks are placed."""
    users: dict[str, list[Demand]] = {}
    for demand in demands:
        for port in {port for port, on_host in published(demand.spec) if on_host}:
            users.setdefault(port, []).append(demand)
    found = []
    for port, publishing in users.items():
        services, nodes = _without_node(publishing)
        if services:
            found.append(
                f"port {port}: {names(sorted(services))} need it on {names(sorted(nodes))}, "
                "but in mode host only one task per node can publish it"
            )
    return found


def reservations(demands: Sequence[Demand], nodes: Sequence[DeclaredNode]) -> list[str]:
    """Nodes that have less than is reserved by tasks that can run nowhere else; also the whole cluster."""
    everywhere = frozenset(node.name for node in nodes)
    groups = {everywhere, *(possible for demand in demands for possible in demand.tasks)}
    found = []
    for key, (unit, what) in RESOURCES.items():
        reported = set[frozenset[str]]()
        for group in sorted(groups, key=lambda group: (len(group), sorted(group))):
            has = sum(_size(node, key) for node in nodes if node.name in group)
            needs = {
                demand.name: per_task(demand.spec, "Reservations").get(key, 0)
                * sum(count for possible, count in demand.tasks.items() if possible <= group)
                for demand in demands
            }
            users = sorted(filter(needs.get, needs), key=lambda name: -needs[name])
            if sum(needs.values()) > has and frozenset(users) not in reported:
                reported.add(frozenset(users))  # global services overload each node alike: one is enough to name
                found.append(
                    f"{names(node for node in nodes if node.name in group)}: {sum(needs.values()) / unit:.4g} {what} "
                    f"reserved, but only {has / unit:.3g} there: "
                    + names(f"{needs[name] / unit:.4g} by {name}" for name in users)
                )
    return found


def _size(node: DeclaredNode, key: str) -> int:
    return int(node.as_listed()["Description"]["Resources"][key])


def _without_node(demands: Sequence[Demand]) -> tuple[set[str], set[str]]:
    """The services that are short of nodes if each task needs a node of its own, and the nodes that they compete for."""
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
