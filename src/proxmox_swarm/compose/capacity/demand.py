"""Compute what a service needs at one time: its tasks, their reserved resources and their ports."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.plural import form
from proxmox_swarm.compose.capacity.constraints import (
    GIB,
    NANO,
    DeclaredNode,
    is_known,
    is_possible,
    matching_nodes,
    names,
)
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.template_view import Resources
from proxmox_swarm.swarm.objects.labels import ACCEPT


@dataclass(frozen=True)
class Resource:
    """Something that tasks reserve. ``key`` is its name in a spec, and ``of`` selects its amount, in the engine's unit."""

    key: str
    of: Callable[[Resources], int]
    unit: int
    unit_name: str

    def describe(self, amount: int) -> str:
        """Return an amount with its unit, such as ``1.5 cores``."""
        return f"{amount / self.unit:.4g} {self.unit_name}"


CPU = Resource("NanoCPUs", lambda amounts: amounts.nano_cpus, NANO, "cores")
MEMORY = Resource("MemoryBytes", lambda amounts: amounts.memory_bytes, GIB, "GiB of memory")


@dataclass(frozen=True)
class Demand:
    """The tasks that must run at once for a service to converge, counted by the set of nodes that each may run on."""

    name: str
    spec: ServiceSpec
    tasks: Counter[frozenset[str]]


def demand_of(name: str, spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> Demand:
    """Return the demand of one service. ``name`` is the service's full name."""
    possible = matching_nodes(spec, nodes)
    # A global service certainly has a task on these nodes, and perhaps on the other possible ones.
    certain = [node for node in possible if all(is_known(constraint, node) for constraint in spec.constraints)]
    accept = spec.labels.get(ACCEPT)
    if waits_for_a_node(spec, nodes):
        return Demand(name, spec, Counter())
    if spec.is_global and possible and accept is None:
        return Demand(name, spec, Counter(frozenset({node.name}) for node in certain))
    count = tasks_at_once(spec, len(certain) if possible else 1)
    if spec.mode == "replicated-job":
        count = min(count, 1)  # The job's other tasks can wait until this one has finished.
    if accept is not None:
        count = min(count, int(accept))
    return Demand(name, spec, +Counter({frozenset(node.name for node in possible): count}))


def waits_for_a_node(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> bool:
    """Return whether the spec is a global service that no node matches yet. The engine accepts it, with no tasks."""
    return spec.is_global and all(map(is_possible, spec.constraints)) and not matching_nodes(spec, nodes)


def tasks_at_once(spec: ServiceSpec, nodes: int) -> int:
    """Return how many tasks of a service run at the same time on a given number of nodes."""
    if spec.is_global:
        return nodes
    if spec.mode == "replicated":
        return spec.replicas
    return min(spec.max_concurrent, spec.total_completions)


def needs_of(spec: ServiceSpec) -> Iterator[tuple[str, ServiceSpec]]:
    """Yield each requirement that limits the tasks per node, as a description and a spec with only that requirement."""
    limit = spec.template.max_per_node
    if limit:
        yield f"max_replicas_per_node is {limit}", ServiceSpec({"TaskTemplate": {"Placement": {"MaxReplicas": limit}}})
    for resource in (CPU, MEMORY):
        if need := resource.of(spec.template.reservations):
            part = ServiceSpec({"TaskTemplate": {"Resources": {"Reservations": {resource.key: need}}}})
            yield f"each task reserves {resource.describe(need)}", part
    ports = [port.number for port in spec.host_ports]
    if ports:
        yield (
            f"{form(ports, 'port')} {names(ports)} {form(ports, 'is', 'are')} published in mode host, "
            "which allows one task per node",
            ServiceSpec({"EndpointSpec": spec.raw["EndpointSpec"]}),
        )
