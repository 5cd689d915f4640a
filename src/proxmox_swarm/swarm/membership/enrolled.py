"""Enrolled hosts: nodes that joined through the enrollment script, which marks them with engine labels."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.node_view import Node

#: The label for the enrollment method: stick or https.
LABEL_WAY = "proxmox-swarm.enrolled"
LABEL_HOST_KEY = "proxmox-swarm.host-key"
LABEL_MANAGER = "proxmox-swarm.can-become-manager"


def is_enrolled(node: Node) -> bool:
    """Return whether the node's engine labels mark it as an enrolled host."""
    return LABEL_WAY in node.engine_labels
