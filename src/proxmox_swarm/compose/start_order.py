"""Derive the deployment order of a Docker stack's services from ``depends_on`` conditions.

Swarm itself starts all services at once. ``up`` keeps the order by waiting for each service as a Pulumi resource.
"""

from __future__ import annotations

from collections.abc import Mapping
from graphlib import CycleError, TopologicalSorter

from proxmox_swarm.compose.document import Scalar, Table
from proxmox_swarm.compose.report import Report
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The conditions that delay a deployment. Other conditions and the plain list syntax have no effect.
HEALTHY, ENDED = "service_healthy", "service_completed_successfully"


def waits_of(tree: Table) -> dict[str, dict[str, Scalar]]:
    """Return the services that each service waits for, with the condition."""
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
    waits: Mapping[str, Mapping[str, Scalar]],
    services: Mapping[str, ServiceSpec],
    report: Report,
) -> dict[str, tuple[str, ...]]:
    """Return the services to deploy before each dependent service, by full name. Report a cycle as an error."""
    after = {}
    for service, others in waits.items():
        dependencies = {
            f"{stack}_{other}": condition for other, condition in others.items() if f"{stack}_{other}" in services
        }
        for name, condition in dependencies.items():
            if condition.text == ENDED and not services[name].is_job:
                report.warn(
                    condition.place,
                    f"{name} is not a job, so it never completes; add deploy: {{mode: replicated-job}} to it",
                )
        if dependencies and f"{stack}_{service}" in services:
            after[f"{stack}_{service}"] = tuple(sorted(dependencies))
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        cycle = [name.removeprefix(f"{stack}_") for name in reversed(error.args[1])]
        place = waits[cycle[0]][cycle[1]].place
        report.refuse(place, f"depends_on has a cycle: {' → '.join(cycle)}", "Remove one of these dependencies.")
    return after
