"""``NodeSequence``: declare the steps of all nodes, with the dependencies between them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import pulumi

from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.components.manager_quorum import ManagerQuorum
from proxmox_swarm.components.nodes.node import SwarmNode
from proxmox_swarm.components.nodes.offline_node import OfflineNode
from proxmox_swarm.components.worker_pool import WorkerPool
from proxmox_swarm.providers.base.inputs import Address
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.settings.model import Settings


class NodeSequence:
    """The order of all nodes' steps. Call ``bring_up`` or ``roll``: they differ only in the dependencies they declare."""

    quorum: ManagerQuorum

    def __init__(
        self,
        settings: Settings,
        nodes: Mapping[str, SwarmNode],
        parent: pulumi.Resource,
        former: Iterable[Address] = (),
    ) -> None:
        self.settings, self.nodes, self._parent, self._former = settings, nodes, parent, list(former)
        self.members: dict[str, Member] = {}
        self.pools: dict[str, WorkerPool] = {}

    def bring_up(self, lanes: Mapping[str, str | None]) -> None:
        """Create a swarm: machines in parallel lanes, then managers one by one, then all workers at once."""
        for name, previous in lanes.items():
            before = self.nodes[previous].machine.resource if previous else None
            self.nodes[name].declare_machine([before] if before else [])
            self.nodes[name].configure_host([])
        managers = [self.nodes[spec.name] for spec in self.settings.managers]
        if managers[0].is_only_manager:
            self._start_with(managers[0])
        else:
            self._declare_quorum([node.host for node in managers])
            for name, waits_for in ManagerQuorum.rolling_order([node.name for node in managers]).items():
                self._join(self.nodes[name], self.nodes[name].prepare([self.members[other] for other in waits_for]))
        for node in self.nodes.values():
            if node.spec.role == "worker":
                self._join(node, node.prepare([managers[-1].member]))

    def roll(self, turns: Mapping[str, Sequence[str]]) -> None:
        """Change a running swarm: each node waits until the nodes before it are members again."""
        # The only manager is not first in an engine upgrade, which begins with the workers.
        if (head := self.nodes[next(iter(turns))]).is_only_manager:
            head.declare_machine([])
            head.configure_host([])
            self._start_with(head)
        else:
            self._declare_quorum([])
        for name, waits_for in turns.items():
            if name not in self.members:
                node, before = self.nodes[name], [self.members[other] for other in waits_for]
                node.declare_machine(before)
                node.configure_host([*self.quorum.checks, *before])
                self._join(node, node.prepare(before))

    def keep(self, node: OfflineNode) -> None:
        """Declare an offline worker after the other nodes. It is not in the rolling order, and no node waits for it."""
        prepared = node.prepare([*self.quorum.checks, *self.quorum.members.values()])
        if node.is_member:
            self._join(node, prepared)

    def _start_with(self, only_manager: SwarmNode) -> None:
        """Declare the only manager before the swarm's resources, so that a run can start or rebuild it without a quorum."""
        prepared = only_manager.prepare([])
        self._declare_quorum(prepared)
        self._join(only_manager, prepared)

    def _declare_quorum(self, after: Resources) -> None:
        opts = pulumi.ResourceOptions(parent=self._parent)
        managers = [self.nodes[spec.name].address for spec in self.settings.managers]
        self.quorum = ManagerQuorum("managers", self.settings, managers, after, opts, former=self._former)
        for pool in dict.fromkeys(node.pool for node in self.settings.workers):
            self.pools[pool] = WorkerPool(pool, self.quorum.cluster, opts)

    def _join(self, node: SwarmNode, after: Resources) -> None:
        group = self.quorum if node.spec.role == "manager" else self.pools[node.spec.pool]
        self.members[node.name] = group.add(node, [*self.quorum.checks, *after])
