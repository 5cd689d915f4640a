"""``depends_on`` with a condition: which services of a stack are deployed only after others are healthy, or have ended.

A swarm itself starts all at once. ``up`` deploys each service as a resource of its own and waits for it: it keeps the order.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from graphlib import CycleError, TopologicalSorter

from proxmox_swarm.compose.document import Scalar, Table
from proxmox_swarm.compose.report import Report
from proxmox_swarm.swarm.engine.api import Json

#: With any other condition, as with a plain list, nothing is waited for.
HEALTHY, ENDED = "service_healthy", "service_completed_successfully"


def waits_of(documents: Iterable[Table]) -> dict[str, dict[str, Scalar]]:
    """The services that each service waits for, with the condition. The last file that sets it wins."""
    found: dict[str, dict[str, Scalar]] = {}
    for services in (document.table("services") for document in documents):
        for service in services.entries:
            waits = services.table(service).table("depends_on")
            for other in waits.entries:
                condition = waits.table(other).entries.get("condition")
                if isinstance(condition, Scalar):
                    found.setdefault(service, {})[other] = condition
    return {
        service: {other: condition for other, condition in others.items() if condition.text in (HEALTHY, ENDED)}
        for service, others in found.items()
    }


def order(
    stack: str,
    waits: Mapping[str, Mapping[str, Scalar]],
    services: Mapping[str, Json],
    report: Report,
) -> dict[str, tuple[str, ...]]:
    """The services to deploy before each waiting service, by full name. A cycle is an error."""
    after = {}
    for service, others in waits.items():
        there = {f"{stack}_{other}": condition for other, condition in others.items() if f"{stack}_{other}" in services}
        for name, condition in there.items():
            if condition.text == ENDED and not any("Job" in mode for mode in services[name].get("Mode") or ()):
                report.warn(
                    condition.place, f"{name} is no job and never ends; write deploy: {{mode: replicated-job}} for it"
                )
        if there and f"{stack}_{service}" in services:
            after[f"{stack}_{service}"] = tuple(sorted(there))
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        circle = [name.removeprefix(f"{stack}_") for name in reversed(error.args[1])]
        place = waits[circle[0]][circle[1]].place
        report.refuse(place, f"services wait for each other: {' → '.join(circle)}", "Take one depends_on out.")
    return after
