"""Read and update swarm node objects. An update reads the whole spec immediately before writing it back."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime, timedelta

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import heartbeat
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until

#: Seconds, in addition to the heartbeat timeout, between a node's last heartbeat and the last update of its object.
REJOIN_MARGIN = 27.0
#: The node label that contains the node's name in the settings. Host names may differ from it, and need not be unique.
NAME_LABEL = "proxmox-swarm.node"


def find(nodes: Iterable[Node], node_id: str) -> Node | None:
    """Return the node with this id, or None."""
    return next((node for node in nodes if node.id == node_id), None) if node_id else None


def get(engine: EngineApi, node_id: str, deadline: Deadline) -> Node | None:
    """Fetch the node with this id, or return None if the swarm has no such node. Raises EngineError."""
    return none_if_missing(lambda: retry_until(lambda: engine.node(node_id), deadline)) if node_id else None


def list_nodes(engine: EngineApi, deadline: Deadline) -> list[Node]:
    """Fetch all node objects. Raises EngineError, NoManager."""
    return retry_until(engine.nodes, deadline)


def belongs_to(node: Node, target: Target) -> bool:
    """Return whether a node object belongs, or belonged, to a machine: by host key, otherwise by fixed address.

    A dynamic address proves nothing: the swarm keeps a down node's last address, which another machine may have now.
    """
    if node.fingerprint:
        return node.fingerprint == target.fingerprint
    return not target.by_name and node.address == target.address


def target_of(node: Node, hosts: Iterable[Target]) -> Target | None:
    """Return the machine among ``hosts`` that a node object belongs to, or None."""
    return next((host for host in hosts if belongs_to(node, host)), None)


def name_of(node: Node, hosts: Iterable[Target] = ()) -> str:
    """Return a node's name in the settings, from its label or else from ``hosts``. Return "" for an unmanaged node."""
    if name := node.labels.get(NAME_LABEL):
        return printable(name, keep="", replacement="?")
    host = target_of(node, hosts)
    return host.node if host else ""


def by_name(all_nodes: Iterable[Node], hosts: Sequence[Target] = ()) -> dict[str, Node]:
    """Return the managed nodes by their names in the settings, without the stale nodes of earlier machines."""
    ordered = sorted(all_nodes, key=lambda node: (node.is_ready, node.created_at))
    return {name: node for node in ordered if (name := name_of(node, hosts))}


def ghosts(all_nodes: Sequence[Node], node_id: str, target: Target) -> list[Node]:
    """Return the stale node objects ("ghosts") from earlier machines or joins of ``target``, now node ``node_id``.

    A stale manager appears reachable, because the new machine responds at its address (moby#34722). A stale worker goes
    down after a while. Until then it counts only if the host name matches, because it could be another machine behind
    the same NAT address.
    """
    own = find(all_nodes, node_id)
    return [
        node
        for node in all_nodes
        if node.id != node_id
        and belongs_to(node, target)
        and (node.in_raft or not node.is_ready or (own is not None and own.hostname == node.hostname))
    ]


def identity_owner(
    all_nodes: Sequence[Node],
    own: LocalSwarm,
    recorded: str,
    missed_after: Callable[[], float] = lambda: heartbeat.DEFAULT_MISSED_AFTER,
    target: Target | None = None,
) -> Node | None:
    """Return the other member whose identity this engine has taken; None if the identity is its own, or is unknown.

    During a leader change, a manager may forward a request that another manager already forwarded. The leader then
    treats the first manager as the requester (swarmkit's Raft proxy loses its marker against a second hop, since gRPC
    copies metadata). A node that requests a certificate can thus receive one in a manager's name, and can even take
    that manager's place in Raft.

    ``recorded`` is the engine's last known node id, and ``missed_after`` returns :func:`heartbeat.missed_after`. A node
    that is labeled with the host key of ``target`` is the engine's own, at any address.
    """
    node = find(all_nodes, own.node_id) if own.state != "inactive" else None
    if node is None or (target is not None and node.fingerprint and belongs_to(node, target)):
        return None
    if node.in_raft:
        return node if own.node_address and node.address != own.node_address else None
    former = find(all_nodes, recorded) if own.node_id != recorded else None
    if former is None:
        return None
    # After a manual leave and rejoin, the new node was created after the former node's last update. If the machine did
    # not leave cleanly, that update happened when the swarm marked it down, which may be after it rejoined.
    created, changed = datetime.fromisoformat(node.created_at), datetime.fromisoformat(former.updated_at)
    same_host = node.address == former.address or (former.fingerprint and not node.fingerprint)
    if created < changed and same_host:
        created += timedelta(seconds=missed_after() + REJOIN_MARGIN)
    return node if created < changed else None


def edit(engine: EngineApi, node_id: str, change: Callable[[Node], Node], deadline: Deadline) -> None:
    """Read a node, and write the spec of the node that ``change`` returns if it differs. See :meth:`Node.changed`.

    Retries after version conflicts and during leader elections. Raises EngineError.
    """

    def attempt() -> None:
        node = engine.node(node_id)
        if (changed := change(node)) != node:
            engine.node_update(node_id, node.version, changed.raw_spec)

    retry_until(attempt, deadline)


def remove(engine: EngineApi, node_id: str, deadline: Deadline) -> None:
    """Remove a node object. Succeeds if the object is already deleted. Raises EngineError, NoManager."""
    none_if_missing(lambda: retry_until(lambda: engine.node_remove(node_id, force=True), deadline))
