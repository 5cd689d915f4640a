"""``ExistingHost``: the ``Machine`` of a node that is declared by its address."""

from __future__ import annotations

import pulumi

from proxmox_swarm.components.machines.base import Context, Machine, Resources
from proxmox_swarm.settings.model import HostNode


class ExistingHost(Machine):
    """A computer that the stack neither creates nor deletes. Its host key is its identity."""

    node: HostNode

    @property
    def address(self) -> dict[str, pulumi.Input[str]]:
        """The port is always given: it tells providers that the host's login may change while the host stays."""
        return {**super().address, "ssh_port": str(self.node.port)}

    def attach(self, context: Context) -> None:
        """Take the host key from the settings."""
        self.host_key, self.parent = self.node.host_key, context.parent

    def declare(self, after: Resources, first: Resources = ()) -> None:
        """There is no resource for the computer itself."""
        self.id = self.node.host_key
