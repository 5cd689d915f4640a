"""Reach a swarm within seconds or not at all, for a plan, which must also work without a route to the cluster."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import SSH
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import HEAD_START, Swarm
from proxmox_swarm.swarm.engine.parallel import map_as_completed

CONNECT_TIMEOUT = 5.0


def find(managers: Sequence[Target], cluster_id: str = "") -> Swarm | None:
    """Return the swarm of the first working manager, or None. Without ``cluster_id``, any swarm matches."""
    for manager, local in map_as_completed(local_state, list(managers), head_start=HEAD_START):
        if local is not None and local.manages and cluster_id in ("", local.cluster_id):
            return Swarm([manager, *(other for other in managers if other != manager)], local.cluster_id)
    return None


def local_state(node: Target) -> LocalSwarm | None:
    """Return the swarm state that a node's engine reports, or None if it does not respond."""
    try:
        with connection.connect(node, CONNECT_TIMEOUT):
            return SSH.engine(node).info()
    except OperationError:
        return None
