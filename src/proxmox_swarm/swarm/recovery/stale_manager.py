"""Take the old Raft log away from a manager whose disk was restored or rolled back.

The leader remembers how far each log went. A manager with a shorter log panics at the leader's first heartbeat
(moby issue 29180). It catches up only if a new leader was elected while it was off.
"""

from __future__ import annotations

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import get_local_swarm_info
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, StateFiles

#: The seconds that a manager has to catch up, and that the others have to elect a leader.
TIMEOUT = 30.0


def set_aside_stale_log(swarm: Swarm, target: Target, files: StateFiles = SSH_FILES) -> str | None:
    """Move a node's swarm directory aside if it has a Raft log that does not work, and return its new path.

    The node can then join again. Raises NoManager, and changes nothing, unless the other managers have a quorum.
    """
    others = swarm.through([manager for manager in swarm.managers if manager.node != target.node])
    on_disk = files.look(target)
    if on_disk.position is None or not others.managers:
        return None

    def takes_part() -> bool:
        local = get_local_swarm_info(swarm.access, target)
        if local is None or not local.manages:
            return False
        # Ask the others too: restored from a time when it was the only manager, the node leads a swarm of its own.
        deadline = swarm.deadline(TIMEOUT)
        listed = nodes.get(others.manager(deadline, avoid=local.node_id).engine, local.node_id, deadline)
        return listed is not None and listed.is_reachable_manager

    if swarm.deadline(TIMEOUT).poll(lambda: takes_part() or None):
        return None
    others.manager(swarm.deadline(TIMEOUT))
    # The quorum may have returned just now, and only because of this node.
    return None if takes_part() else files.set_aside(target, on_disk.root)
