"""Repair managers whose data disk did not mount after an upgrade of their Proxmox VE host.

``HostState`` repairs such a node too, but it runs only after the swarm has responded, which requires a quorum.
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.inputs import say

CONNECT_TIMEOUT = 5.0


def rescue(managers: Sequence[Target]) -> bool:
    """Mount the data disk and start Docker Engine on each affected manager. Return whether any manager was repaired."""
    from proxmox_swarm.swarm.engine import parallel

    return any(parallel.map_parallel(_rescue, list(managers)))


def _rescue(manager: Target) -> bool:
    from proxmox_swarm.host import data_disk
    from proxmox_swarm.host.ssh import connection

    try:
        with connection.connect(manager, CONNECT_TIMEOUT) as ssh:
            rescued = data_disk.rescue(ssh)
    except CommandFailed as error:
        say(manager.node, str(error).splitlines()[0])
        return False
    except HostError:  # The caller reports unreachable managers.
        return False
    if rescued:
        say(manager.node, "data disk mounted by UUID; Docker started")
    return rescued
