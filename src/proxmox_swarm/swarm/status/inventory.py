"""The swarm's own list of nodes, for `status` and the stack outputs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.enrolled import is_enrolled
from proxmox_swarm.swarm.objects import homes
from proxmox_swarm.swarm.quorum.majority import Quorum, quorum_of


@dataclass(frozen=True)
class NodeEntry:
    """One node as the swarm lists it. ``reachability`` is empty for workers."""

    node_id: str
    hostname: str
    address: str
    role: str
    availability: str
    state: str
    reachability: str
    leader: bool
    engine_version: str
    labels: dict[str, str]
    enrolled: bool = False
    #: The CPU architecture, as `uname -m` prints it.
    architecture: str = ""


@dataclass(frozen=True)
class Inventory:
    """All nodes of a swarm and the state of its quorum."""

    cluster_id: str
    quorum: Quorum
    nodes: tuple[NodeEntry, ...]


def read_inventory(swarm: Swarm, *, timeout: float = 10) -> Inventory:
    """Return the nodes, sorted by host name, from any working manager. Raises NoManager, EngineError."""
    limit = swarm.deadline(timeout)
    manager = swarm.manager(limit)
    return inventory_of(swarm.id, nodes.list_nodes(manager.engine, limit))


def unreachable_managers(swarm: Swarm) -> list[str]:
    """Return the names of the managers that are unreachable or no longer in Raft; [] if no manager responds."""
    try:
        found = read_inventory(swarm)
    except OperationError:
        return []
    reached = {node.address for node in found.nodes if node.reachability == "reachable"}
    return [target.node for target in swarm.managers if target.address not in reached]


def inventory_of(cluster_id: str, found: Sequence[Json]) -> Inventory:
    """Build the inventory from a ``GET /nodes`` response."""
    entries = [
        NodeEntry(
            node_id=node["ID"],
            hostname=nodes.hostname_of(node),
            address=nodes.address_of(node),
            role=nodes.role_of(node),
            availability=nodes.availability_of(node),
            state=nodes.state_of(node),
            reachability=(node.get("ManagerStatus") or {}).get("Reachability") or "",
            leader=bool((node.get("ManagerStatus") or {}).get("Leader")),
            engine_version=nodes.sanitize(((node.get("Description") or {}).get("Engine") or {}).get("EngineVersion")),
            labels=homes.without_own_labels(nodes.labels_of(node)),
            enrolled=is_enrolled(node),
            architecture=nodes.sanitize(((node.get("Description") or {}).get("Platform") or {}).get("Architecture")),
        )
        for node in found
    ]
    return Inventory(cluster_id, quorum_of(found), tuple(sorted(entries, key=lambda n: n.hostname)))
