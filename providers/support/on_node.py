"""Log in to the node that a resource is on."""

from __future__ import annotations

from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.providers.support.base import Props, target

CONNECT_TIMEOUT = 15.0


def log_in(props: Props) -> Connection:
    """Log in to the node that a resource is on. Raises HostError."""
    return connection.connect(target(props), CONNECT_TIMEOUT)
