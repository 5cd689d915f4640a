"""``MemberGroup``: the base of ``ManagerQuorum`` and ``WorkerPool``."""

from __future__ import annotations

import pulumi

from proxmox_swarm.components.base.attributes import GroupOutputs
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.components.nodes.node import SwarmNode
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.state import Kind, Urn

#: The Pulumi types of the two groups. Existing programs import these names.
QUORUM_TYPE, POOL_TYPE = Kind.MANAGER_QUORUM.value, Kind.WORKER_POOL.value
#: For each node, the nodes that must be back in the swarm before it changes. The keys are in dependency order.
Order = dict[str, tuple[str, ...]]


class MemberGroup(pulumi.ComponentResource, GroupOutputs):
    """The parent component of a group of swarm members: the managers, or one pool of workers."""

    cluster: Cluster

    def __init__(self, kind: Kind, name: str, opts: pulumi.ResourceOptions | None) -> None:
        super().__init__(kind, name, None, opts)
        self.members: dict[str, Member] = {}
        self._other_kind = Kind.WORKER_POOL if kind == Kind.MANAGER_QUORUM else Kind.MANAGER_QUORUM

    def add(self, node: SwarmNode, after: Resources) -> Member:
        """Declare a node's membership."""
        # A URN contains the parent's type, so a node that changes its role needs an alias.
        other = self.urn.apply(self._other_group)
        opts = pulumi.ResourceOptions(
            parent=self,
            depends_on=list(after),
            deleted_with=self.cluster,  # Destroying the cluster skips the drain. Removing one node does not.
            delete_before_replace=True,
            aliases=[pulumi.Alias(parent=other)],
        )
        self.members[node.name] = node.join(self.cluster.cluster_id, opts)
        return self.members[node.name]

    def _other_group(self, own: str) -> str:
        """Return the URN of a group of the other role. Only its types matter."""
        ancestors = Urn(own).types[:-1]
        return str(Urn.of(pulumi.get_stack(), pulumi.get_project(), *ancestors, self._other_kind, name="any"))
