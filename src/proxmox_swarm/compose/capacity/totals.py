"""Sum up the capacity of all nodes and the resources that all services reserve."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from proxmox_swarm.compose.capacity.constraints import DeclaredNode, schedulable_nodes
from proxmox_swarm.compose.capacity.demand import CPU, MEMORY, Resource, tasks_at_once
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def totals(services: Mapping[str, ServiceSpec], nodes: Sequence[DeclaredNode]) -> dict[str, Any]:
    """Return the capacity of the active nodes, and the total reservations and limits of all tasks.

    The result is ``{"cpu": {"total", "reserved", "limited"}, "memory": {...}}``, in cores and GiB. A job counts with its
    concurrent tasks. A service without a limit adds nothing to ``limited``, and a node of unknown size nothing to ``total``.
    """
    active = [node for node in nodes if node.availability == "active"]
    tasks = {name: tasks_at_once(spec, len(schedulable_nodes(spec, nodes))) for name, spec in services.items()}

    def summary(resource: Resource, capacity: float) -> dict[str, float]:
        reserved = sum(resource.of(spec.template.reservations) * tasks[name] for name, spec in services.items())
        limited = sum(resource.of(spec.template.limits) * tasks[name] for name, spec in services.items())
        return {
            "total": capacity,
            "reserved": round(reserved / resource.unit, 3),
            "limited": round(limited / resource.unit, 3),
        }

    return {
        "cpu": summary(CPU, sum(node.cpu or 0 for node in active)),
        "memory": summary(MEMORY, sum(map(_memory, active))),
    }


def _memory(node: DeclaredNode) -> float:
    """Return a node's memory in GiB.

    A measured size varies by a few KiB between boots, so it is rounded to 1/16 GiB, which floats add up exactly.
    """
    return round(node.memory * 16) / 16 if node.memory and node.measured else node.memory or 0
