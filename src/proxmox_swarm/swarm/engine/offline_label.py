"""The node label for workers that may be offline. Tools that can query only the swarm, such as monitoring, read it."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.node_view import Node

LABEL = "proxmox-swarm.may-be-offline"


def is_offline(node: Node) -> bool:
    """Return whether a node is allowed to be offline and is currently not ready."""
    return LABEL in node.labels and not node.is_ready
