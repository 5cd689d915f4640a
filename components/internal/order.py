"""The order in which the nodes of a whole cluster are created and changed. Registers no resource.

Pulumi has no limit on parallelism for a part of the graph, so a limit is a chain of ``depends_on`` edges. A machine that
depends on the member before it is enough to make the replacement of all machines a rolling one (measured).
"""

from __future__ import annotations

import hashlib
from collections.abc import Container, Iterable, Sequence
from itertools import pairwise

from proxmox_swarm.components.internal.member_group import Order
from proxmox_swarm.components.machines.base import Lane, Machine
from proxmox_swarm.components.manager_quorum import ManagerQuorum
from proxmox_swarm.components.worker_pool import WorkerPool


def lanes(machines: Iterable[Machine]) -> dict[str, str | None]:
    """For the first ``up``: the node whose machine is created before each node's, if any. Predecessors come first.

    Managers lead their lane, because workers wait for them anyway. A hash of the name orders the rest, so that adding a
    node moves few others.
    """
    before: dict[str, str | None] = {}
    lines: dict[Lane, list[str]] = {}
    for machine in sorted(
        machines, key=lambda m: (m.lane, m.node.role != "manager", hashlib.sha256(m.node.name.encode()).digest())
    ):
        line, width = lines.setdefault(machine.lane, []), machine.lane.width
        before[machine.node.name] = line[-width] if len(line) >= width else None
        line.append(machine.node.name)
    return before


def rolling(
    machines: Iterable[Machine],
    *,
    unavailable: int = 1,
    first: Sequence[str] = (),
    existing: Container[str] | None = None,
    last: Sequence[str] = (),
    file_servers: Container[str] = (),
) -> Order:
    """For later runs: managers, then workers, then the managers in ``last`` (the order of an engine upgrade).

    The nodes in ``first`` lead their role: rebuilding an unhealthy manager costs no quorum, but rebuilding a healthy one
    while another is down would. ``file_servers`` keep copies of the same files, and also wait for each other.
    """
    rank = {name: index for index, name in enumerate(first)}
    listed = sorted(machines, key=lambda machine: rank.get(machine.node.name, len(rank)))
    managers = [m.node.name for m in listed if m.node.role == "manager" and m.node.name not in last]
    workers = WorkerPool.rolling_order([m for m in listed if m.node.role == "worker"], unavailable, existing)
    order = ManagerQuorum.rolling_order(managers)
    order |= {name: waits_for or tuple(managers[-1:]) for name, waits_for in workers.items()}
    awaited = {name for names in order.values() for name in names}
    order |= ManagerQuorum.rolling_order(last, after=tuple(name for name in order if name not in awaited))
    for previous, name in pairwise([name for name in order if name in file_servers]):
        order[name] = tuple(dict.fromkeys([*order[name], previous]))
    return order
