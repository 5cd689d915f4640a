"""Derive the deployment order of a Docker stack's services from ``depends_on`` conditions.

Swarm itself starts all services at once. ``up`` keeps the order by waiting for each service as a Pulumi resource.
"""

from __future__ import annotations

from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter

from proxmox_swarm.compose.document import Node, Scalar, Table
from proxmox_swarm.compose.report import Report
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The conditions that delay a deployment. Other conditions and the plain list syntax delay only a migration.
HEALTHY, ENDED = "service_healthy", "service_completed_successfully"


def migrations(tree: Table) -> set[str]:
    """Return the services that must complete before another one is deployed."""
    return {
        other for waits in _conditions(tree).values() for other, condition in waits.items() if condition.text == ENDED
    }


def waits_of(tree: Table) -> dict[str, dict[str, Node]]:
    """Return the services that each service waits for. A migration has one attempt, so it waits for all that it names."""
    declared = {name: dict[str, Node](waits) for name, waits in _conditions(tree).items()}
    extended = declared | {
        name: tree.table("services").table(name).table("depends_on").entries for name in migrations(tree)
    }
    try:
        TopologicalSorter(extended).prepare()
    except CycleError:  # docker stack deploy accepts a cycle of plain dependencies
        return declared
    return extended


def _conditions(tree: Table) -> dict[str, dict[str, Scalar]]:
    return {
        name: {
            other: condition
            for other, entry in service.tables("depends_on")
            if isinstance(condition := entry.entries.get("condition"), Scalar) and condition.text in (HEALTHY, ENDED)
        }
        for name, service in tree.tables("services")
    }


def order(
    stack: str,
    waits: Mapping[str, Mapping[str, Node]],
    services: Mapping[str, ServiceSpec],
    report: Report,
) -> dict[str, tuple[str, ...]]:
    """Return the services to deploy before each dependent service, by full name. Report a cycle as an error."""
    after = {}
    for service, others in waits.items():
        dependencies = {f"{stack}_{other}" for other in others} & services.keys()
        if dependencies and f"{stack}_{service}" in services:
            after[f"{stack}_{service}"] = tuple(sorted(dependencies))
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        cycle = [name.removeprefix(f"{stack}_") for name in reversed(error.args[1])]
        place = waits[cycle[0]][cycle[1]].place
        report.refuse(place, f"depends_on has a cycle: {' → '.join(cycle)}", "Remove one of these dependencies.")
    return after
