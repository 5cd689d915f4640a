"""Compute the order in which the nodes of a cluster are created and changed. This module registers no resource.

Pulumi cannot limit parallelism for a part of the graph, so a limit is a chain of ``depends_on`` edges. If each machine
depends on the previous member, a replacement of all machines becomes a rolling replacement (measured).
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Container, Iterable, Sequence
from itertools import pairwise

from proxmox_swarm.components.machines.base import Lane, Machine
from proxmox_swarm.components.manager_quorum import ManagerQuorum
from proxmox_swarm.components.nodes.member_group import Order
from proxmox_swarm.components.worker_pool import WorkerPool


def lanes(machines: Iterable[Machine]) -> dict[str, str | None]:
    """Return the order of the first ``up``: for each node, the node whose machine is created before it, or None.

    The keys are in dependency order. Managers come first in their lane, because workers wait for them anyway. A hash of
    the name orders the other nodes, so that adding a node moves few of them.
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
    former_managers: Collection[str] = (),
) -> Order:
    """Return the order of later runs: managers, then workers, then the managers in ``last`` (for an engine upgrade).

    The nodes in ``first`` come first within their role. Rebuilding an unhealthy manager does not risk the quorum, but
    rebuilding a healthy manager while another is down does. The ``file_servers`` store replicas of the same files, so
    they also wait for each other.

    In a change of managers, the ``former_managers`` come last within their role: a manager is rebuilt after its new
    peers have joined, and demoted after the workers have recorded its successors. The only manager always does.
    """
    rank = {name: index for index, name in enumerate(first) if [name] != list(former_managers)}
    ranked = sorted(machines, key=lambda m: (rank.get(m.node.name, len(first)), m.node.name in former_managers))
    managers = [m.node.name for m in ranked if m.node.role == "manager" and m.node.name not in last]
    workers = WorkerPool.rolling_order([m for m in ranked if m.node.role == "worker"], unavailable, existing)
    order = ManagerQuorum.rolling_order(managers)
    order |= {name: waits_for or tuple(managers[-1:]) for name, waits_for in workers.items()}
    awaited = {name for names in order.values() for name in names}
    order |= ManagerQuorum.rolling_order(last, after=tuple(name for name in order if name not in awaited))
    for previous, name in pairwise([name for name in order if name in file_servers]):
        order[name] = tuple(dict.fromkeys([*order[name], previous]))
    return order
