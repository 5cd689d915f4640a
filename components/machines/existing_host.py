"""``ExistingHost``: the ``Machine`` of a node that is declared by its address."""

from __future__ import annotations

from collections.abc import Sequence

import pulumi

from proxmox_swarm.components.machines.base import Context, Machine, Resources
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.inputs import Address
from proxmox_swarm.providers.nodes.host_claim import HostClaim
from proxmox_swarm.providers.swarm.departure import Departure
from proxmox_swarm.settings.model import HostNode, Settings


def own_swarms(settings: Settings, swarm_id: str) -> list[str]:
    """Return the IDs of the swarms that a new host may already be in: the stack's own, or else ``cluster.adopt``."""
    return [found] if (found := swarm_id or settings.cluster.adopt) else []


class ExistingHost(Machine):
    """A computer that the stack neither creates nor deletes. Its host key is its identity."""

    node: HostNode
    shared = True

    @property
    def protected(self) -> bool:
        """The setting ``proxmox.protect``. The host is never deleted, but a manager's Raft state can be."""
        return self.settings.proxmox.protect

    @property
    def address(self) -> dict[str, pulumi.Input[str]]:
        """The SSH login, always with the port. The port signals to providers that the same host's login may change."""
        return {**super().address, "ssh_port": str(self.node.port)}

    @property
    def identities(self) -> list[str]:
        """The address, and the host key's fingerprint, which the host's node has in a label."""
        node = self.node
        return [node.address, Target(node.name, node.address, node.user, node.host_key).fingerprint]

    def attach(self, context: Context) -> None:
        """Take the host key from the settings."""
        self.host_key, self.parent = self.node.host_key, context.parent
        self._swarms = own_swarms(self.settings, context.swarm_id)

    def declare(self, after: Resources, first: Resources = ()) -> None:
        """Declare the ``HostClaim``. Its ID never changes, so a reinstalled host is set up again in place."""
        settings = self.settings
        self.id = HostClaim(
            self.node.name,
            self.address,
            stack=settings.host_marker,
            swarms=self._swarms,
            daemon=settings.docker.daemon,
            timeout=settings.deadlines.boot,
            opts=pulumi.ResourceOptions(parent=self.parent, depends_on=list(first)),
        ).id

    def departure(self, managers: Sequence[Address], cluster_id: pulumi.Input[str], after: Resources) -> Resources:
        """Declare the ``Departure``. The host outlives the swarm, so it must leave explicitly."""
        opts = pulumi.ResourceOptions(parent=self.parent, depends_on=list(after))
        deadlines = self.settings.deadlines.plain()
        name, at = self.node.name, self.address
        return [Departure(name, at, managers=managers, cluster_id=cluster_id, deadlines=deadlines, opts=opts)]
