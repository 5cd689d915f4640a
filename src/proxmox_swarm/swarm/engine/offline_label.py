"""The node label of a worker that may be offline. It tells what has only the swarm to ask, such as the monitoring."""

from __future__ import annotations

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json

LABEL = "proxmox-swarm.may-be-offline"


def is_offline(node: Json) -> bool:
    """Whether a node may be offline, and is."""
    return LABEL in nodes.labels_of(node) and not nodes.is_ready(node)
