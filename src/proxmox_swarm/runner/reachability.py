"""Whether a preview can refresh from this machine. A pull request's job often has neither credentials nor a route."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target

NO_CREDENTIALS = "no credentials for Proxmox VE"
NO_KEY = "no SSH key"
NO_PROXMOX = "Proxmox VE cannot be asked"
NO_LOGIN = "no node can be logged in to over SSH"
TIMEOUT = 5.0


def unreachable(nodes: Sequence[Target]) -> list[str]:
    """The nodes that accept no login. If that is all of them, a refresh would report a healthy cluster as down."""
    if not nodes:
        return []
    from proxmox_swarm.host.ssh.connection import connect  # loads the SSH library

    def reaches(node: Target) -> bool:
        try:
            connect(node, TIMEOUT)
        except OperationError:
            return False
        return True

    with ThreadPoolExecutor(len(nodes)) as pool:
        return [node.node for node, reached in zip(nodes, pool.map(reaches, nodes), strict=True) if not reached]
