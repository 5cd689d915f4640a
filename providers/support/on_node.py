"""Log in to the node that a resource is on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from proxmox_swarm.providers.support.base import Props, target

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
CONNECT_TIMEOUT = 15.0


def log_in(props: Props) -> Connection:
    """Log in to the node that a resource is on. Raises HostError."""
    from proxmox_swarm.host.ssh import connection

    return connection.connect(target(props), CONNECT_TIMEOUT)
