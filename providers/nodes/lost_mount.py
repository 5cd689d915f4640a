"""Managers whose data disk did not mount after an upgrade of their host.

``HostState`` repairs such a node, but it runs after the swarm has answered. Without a majority that never happens.
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support.base import say

CONNECT_TIMEOUT = 5.0


def rescue(managers: Sequence[Target]) -> bool:
    """Mount the disk and start the engine on each such manager; whether there was one."""
    from proxmox_swarm.swarm.engine import parallel

    return any(parallel.all_answers(_rescue, list(managers)))


def _rescue(manager: Target) -> bool:
    from proxmox_swarm.host import data_disk
    from proxmox_swarm.host.ssh import connection

    try:
        with connection.connect(manager, CONNECT_TIMEOUT) as ssh:
            rescued = data_disk.rescue(ssh)
    except CommandFailed as error:
        say(manager.node, str(error).splitlines()[0])
        return False
    except HostError:  # the caller reports managers that do not answer
        return False
    if rescued:
        say(manager.node, "data disk mounted by UUID; Docker started")
    return rescued
