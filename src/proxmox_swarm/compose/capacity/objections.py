"""Find services that can never run on the declared nodes, or that the engine would reject.

Temporary conditions are not errors: a drained or paused node may be active tomorrow. Neither is anything that only a running
node can report. Jobs never block each other, because their tasks wait.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.compose.capacity import conflicts
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, explain_no_match, names
from proxmox_swarm.compose.capacity.demand import Demand, demand_of, needs_of
from proxmox_swarm.compose.capacity.refusals import refusals
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import ACCEPT
from proxmox_swarm.swarm.objects.placement import room


def objections(services: Mapping[str, ServiceSpec], nodes: Sequence[DeclaredNode]) -> list[Finding]:
    """Return the reasons why services cannot run on these nodes, first individually and then together.

    ``services`` is keyed by full name. An empty list means that all services can run.
    """
    found, demands = [], []
    for name, spec in services.items():
        if refused := refusals(name, spec):
            found += [f"{name}: {reason}" for reason in refused]
            continue
        accept = spec.labels.get(ACCEPT, "0")
        if not accept.isdecimal():
            found.append(f"{name}: the deploy label {ACCEPT} is {accept!r}, but must be a number of tasks")
            continue
        demand = demand_of(name, spec, nodes)
        reason = _why_not_alone(demand, nodes)
        if reason:
            found.append(f"{name}: {reason}")
        elif not spec.is_job:
            demands.append(demand)
    found += [
        *conflicts.ingress_ports(services),
        *conflicts.host_ports(demands),
        *conflicts.reservations(demands, nodes),
    ]
    return [Finding.refusal(message) for message in found]


def _why_not_alone(demand: Demand, nodes: Sequence[DeclaredNode]) -> str:
    """Return why a service could not run even as the only service, or "" if it could."""
    if frozenset() in demand.tasks:
        return explain_no_match(demand.spec.constraints, nodes)
    listed = {node.name: node.as_listed() for node in nodes}

    def count_fitting(spec: ServiceSpec, possible: frozenset[str]) -> int:
        return sum(room(spec, listed[name], []) for name in possible)

    short = {
        possible: count for possible, count in demand.tasks.items() if count_fitting(demand.spec, possible) < count
    }
    if not short:
        return ""
    needs = dict(needs_of(demand.spec))
    reasons = [
        text
        for text, spec in needs.items()
        if any(count_fitting(spec, possible) < count for possible, count in short.items())
    ]
    capacity = sum(count_fitting(demand.spec, possible) for possible in short)
    where = names(node for node in nodes if any(node.name in possible for possible in short))
    count = sum(short.values())
    return (
        f"{counted(count, 'task')} must run on {where}, but there is "
        f"{f'room for only {capacity}' if capacity else 'no room'}: "
        + "; ".join(reasons or needs)
        + (f'. If that is enough, set the deploy label {ACCEPT}: "{capacity}"' if capacity else "")
    )
