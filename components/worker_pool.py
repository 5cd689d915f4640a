"""``WorkerPool``: the workers of one pool."""

from __future__ import annotations

from collections.abc import Container, Sequence

import pulumi

from proxmox_swarm.components.machines.base import Lane, Machine
from proxmox_swarm.components.nodes.member_group import MemberGroup, Order
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.state import Kind

#: The Pulumi type of the component.
POOL_TYPE = Kind.WORKER_POOL.value


class WorkerPool(MemberGroup):
    """The component that owns the memberships of one pool's workers.

    ``SwarmCluster`` creates one for each pool and exposes them as ``pools``. Declare one with ``WorkerPoolArgs``.
    Its outputs are ``node_names``, ``node_ids`` and ``addresses``.

    Args:
        name: The name of the pool, and the Pulumi name of the component.
        cluster: The swarm that the workers join.
        opts: The Pulumi resource options.
    """

    def __init__(self, name: str, cluster: Cluster, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__(Kind.WORKER_POOL, name, opts)
        self.cluster = cluster
        self.register_outputs({})

    @staticmethod
    def rolling_order(workers: Sequence[Machine], unavailable: int, existing: Container[str] | None) -> Order:
        """Return the rolling order of the workers of all pools. ``rolling.maxUnavailable`` applies to the whole swarm.

        Each worker waits for the worker ``unavailable`` places before it, and for the worker one lane width before it in
        its lane. Adding a node therefore changes few dependencies. A new worker, which is not among the ``existing``
        nodes, takes no capacity from the swarm, so it waits only in its lane, after the existing workers.
        """
        new = {machine.node.name for machine in workers if existing is not None and machine.node.name not in existing}
        order: Order = {}
        running: list[str] = []
        lanes: dict[Lane, list[str]] = {}
        for machine in sorted(workers, key=lambda machine: machine.node.name in new):
            name, lane = machine.node.name, lanes.setdefault(machine.lane, [])
            waits_for = _places_back(lane, machine.lane.width)
            if name not in new:
                waits_for += _places_back(running, unavailable)
                running.append(name)
            lane.append(name)
            order[name] = tuple(dict.fromkeys(waits_for))
        return order


def _places_back(line: Sequence[str], places: int) -> list[str]:
    return [line[-places]] if len(line) >= places else []
