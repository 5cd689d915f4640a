"""Enrolled hosts: members that joined by the enrollment script, which marks them with engine labels."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.api import Json

#: How the host enrolled: stick or https.
LABEL_WAY = "proxmox-swarm.enrolled"
LABEL_HOST_KEY = "proxmox-swarm.host-key"
LABEL_MANAGER = "proxmox-swarm.can-become-manager"


def engine_labels(node: Json) -> dict[str, str]:
    """The labels that a node's engine reports about itself."""
    return dict(((node.get("Description") or {}).get("Engine") or {}).get("Labels") or {})


def is_enrolled(node: Json) -> bool:
    """Whether the node says that it enrolled."""
    return LABEL_WAY in engine_labels(node)
