"""The swarm's own list of nodes, for `status` and the stack outputs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.quorum.majority import Quorum, quorum_of


@dataclass(frozen=True)
class NodeList:
    """All nodes of a swarm, sorted by host name, and the state of its quorum."""

    cluster_id: str
    quorum: Quorum
    nodes: tuple[Node, ...]

    @staticmethod
    def of(cluster_id: str, found: Sequence[Node]) -> NodeList:
        """Return the list for the nodes that a manager reported."""
        return NodeList(cluster_id, quorum_of(found), tuple(sorted(found, key=lambda node: node.hostname)))


def read_node_list(swarm: Swarm, *, timeout: float = 10) -> NodeList:
    """Return the nodes, sorted by host name, from any working manager. Raises NoManager, EngineError."""
    deadline = swarm.deadline(timeout)
    manager = swarm.manager(deadline)
    return NodeList.of(swarm.id, nodes.list_nodes(manager.engine, deadline))


def unreachable_managers(swarm: Swarm) -> list[str]:
    """Return the names of the managers that are unreachable or no longer in Raft; [] if no manager responds."""
    try:
        found = read_node_list(swarm)
    except OperationError:
        return []
    reached = {node.address for node in found.nodes if node.is_reachable_manager}
    return [target.node for target in swarm.managers if target.address not in reached]
