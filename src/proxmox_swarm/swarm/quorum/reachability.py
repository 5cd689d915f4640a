"""Determine which managers are really reachable, by comparing the leader's view with each manager's own engine.

The leader reports a manager as reachable until a message to it fails, some seconds after the machine died. During that
time swarmkit allows the removal of another manager. A stale manager appears reachable indefinitely, because the new
machine responds at its address (moby#34722).
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_with_timeout

#: Seconds for the leader to detect a dead manager. It sends a message every second, which fails after 2 s (swarmkit),
#: or later on a busy machine. A manager that the leader still reaches afterwards is alive, even if SSH to it fails.
DETECTION_TIMEOUT = 15.0
RESPONSE_TIMEOUT = 5.0


def list_nodes(
    access: Access, engine: EngineApi, known: Sequence[Target], deadline: Deadline, besides: str = ""
) -> list[Node]:
    """Return all node objects, with dead and stale managers marked as unreachable.

    Queries every manager in ``known`` that the leader reports as reachable, except node ``besides``. If one does not
    report a healthy state, waits for the leader to detect the failure. Raises EngineError, NoManager.
    """
    detection = Deadline.after(min(DETECTION_TIMEOUT, deadline.left), access.clock)
    targets = {target.address: target for target in known}
    while True:
        found = nodes.list_nodes(engine, deadline)
        candidates = [n for n in found if n.is_reachable_manager and n.id != besides and n.address in targets]
        states = map_with_timeout(
            lambda node: get_local_swarm_info(access, targets[node.address]), candidates, RESPONSE_TIMEOUT
        )
        reports = list(zip(candidates, states, strict=True))
        if detection.over or not any(_is_doubtful(node, local) for node, local in reports):
            ghosts = [node.id for node, local in reports if _is_other_node(node, local)]
            return [node.as_unreachable() if node.id in ghosts else node for node in found]
        access.clock.sleep(0.5)


def _is_other_node(node: Node, local: LocalSwarm | None) -> bool:
    """Return whether the engine at this manager's address is certainly not this manager."""
    return local is not None and (local.state == "inactive" or (bool(local.node_id) and local.node_id != node.id))


def _is_doubtful(node: Node, local: LocalSwarm | None) -> bool:
    if local is None:
        return True
    return not _is_other_node(node, local) and (not local.control or bool(local.error))
