"""Reading and writing node objects: always the whole spec, read just before it is written."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime, timedelta
from typing import Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import heartbeat
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.local import LocalSwarm, host_of
from proxmox_swarm.swarm.engine.retry import persist

#: What may pass between a node's last heartbeat and the moment that the swarm has missed it, and its last change.
MARGIN = 27.0
#: The node of an existing host has the fingerprint of its host key in this label.
KEY_LABEL = "proxmox-swarm.host-key"


def find(nodes: Iterable[Json], node_id: str) -> Json | None:
    """The node with this id."""
    return next((node for node in nodes if node["ID"] == node_id), None) if node_id else None


def get(engine: EngineApi, node_id: str, deadline: Deadline) -> Json | None:
    """The node with this id, or None when the swarm has none. Raises EngineError."""
    return none_if_missing(lambda: persist(lambda: engine.node(node_id), deadline)) if node_id else None


def list_nodes(engine: EngineApi, deadline: Deadline) -> list[Json]:
    """All node objects. Raises EngineError, NoManager."""
    return persist(engine.nodes, deadline)


def address_of(node: Json) -> str:
    """A node's address: a manager's raft address where it has one, else what the last heartbeat came from."""
    raft = (node.get("ManagerStatus") or {}).get("Addr")
    return host_of(raft) if raft else str((node.get("Status") or {}).get("Addr") or "")


def key_of(node: Json) -> str:
    """The fingerprint of the host key that a node is labelled with, or ""."""
    return labels_of(node).get(KEY_LABEL, "")


def belongs_to(node: Json, target: Target) -> bool:
    """Whether a node is, or was, that of this host: by its host key, or else by an address that does not change.

    The swarm keeps the last address of a node that is down, and by then another host may have it.
    """
    if key := key_of(node):
        return key == target.fingerprint
    return not target.by_name and address_of(node) == target.address


def target_of(node: Json, hosts: Iterable[Target]) -> Target | None:
    """The host that a node belongs to."""
    return next((host for host in hosts if belongs_to(node, host)), None)


def ghosts(everyone: Sequence[Json], node_id: str, target: Target) -> list[Json]:
    """What earlier machines or joins of this host left behind. Its engine is node ``node_id`` now.

    A manager's ghost passes for reachable, because the new machine answers for it (moby#34722). A worker's goes down after a
    while; as long as it counts as ready, one of another host name may be somebody else behind address translation.
    """
    own = find(everyone, node_id)
    return [
        node
        for node in everyone
        if node["ID"] != node_id
        and belongs_to(node, target)
        and (in_raft(node) or not is_ready(node) or (own is not None and hostname_of(own) == hostname_of(node)))
    ]


def identity_owner(
    everyone: Sequence[Json],
    own: LocalSwarm,
    recorded: str,
    missed_after: Callable[[], float] = lambda: heartbeat.DEFAULT_MISSED_AFTER,
    target: Target | None = None,
) -> Json | None:
    """The other member's node whose identity this engine has; None where it has its own, or that is unknown.

    Around a change of leader a manager may pass on what another manager has passed to it, and the leader then takes the
    first for the one who asked (swarmkit's raft proxy forgets its mark against a second hop since gRPC copies metadata): a
    node that asks for a new certificate gets one in a manager's name, and may even take its place in raft. ``recorded`` is
    the id of the engine's node as it was last seen, ``missed_after`` the swarm's :func:`heartbeat.missed_after`.
    A node with the host key of ``target`` is the engine's own, at any address.
    """
    node = find(everyone, own.node_id) if own.state != "inactive" else None
    if node is None or (target is not None and key_of(node) and belongs_to(node, target)):
        return None
    if in_raft(node):
        return node if own.node_address and address_of(node) != own.node_address else None
    former = find(everyone, recorded) if own.node_id != recorded else None
    if former is None:
        return None
    # Whoever left and joined by hand has a node that is younger than the last change of the former one. Of a machine that did
    # not take its leave that change is when the swarm missed it, and it may have joined again before.
    made, changed = _moment(node, "CreatedAt"), _moment(former, "UpdatedAt")
    same_host = address_of(node) == address_of(former) or (key_of(former) and not key_of(node))
    if made < changed and same_host:
        made += timedelta(seconds=missed_after() + MARGIN)
    return node if made < changed else None


def _moment(node: Json, key: str) -> datetime:
    return datetime.fromisoformat(node[key])


def hostname_of(node: Json) -> str:
    """The host name the engine reported."""
    return reported((node.get("Description") or {}).get("Hostname"))


def reported(value: object) -> str:
    """Text that a node says about itself, without control characters: it ends up in a terminal."""
    return "".join(sign if sign.isprintable() else "?" for sign in str(value or ""))


def state_of(node: Json) -> str:
    """ready, down, unknown or disconnected."""
    return str((node.get("Status") or {}).get("State") or "unknown")


def is_ready(node: Json) -> bool:
    """Whether the node's heartbeats arrive."""
    return state_of(node) == "ready"


def in_raft(node: Json) -> bool:
    """Whether the node is a member of raft."""
    return bool(node.get("ManagerStatus"))


def reachable(node: Json) -> bool:
    """Whether the leader reaches this manager."""
    return (node.get("ManagerStatus") or {}).get("Reachability") == "reachable"


def role_of(node: Json) -> str:
    """The desired role; a change of role takes effect some time later."""
    return str(node["Spec"].get("Role") or "worker")


def availability_of(node: Json) -> str:
    """active, pause or drain."""
    return str(node["Spec"].get("Availability") or "active")


def labels_of(node: Json) -> dict[str, str]:
    """The labels that placement constraints see as ``node.labels``."""
    return dict(node["Spec"].get("Labels") or {})


def update(engine: EngineApi, node_id: str, change: Callable[[dict[str, Any]], None], deadline: Deadline) -> Json:
    """Read the node, let ``change`` edit its spec, write it back whole if that made a difference; the node as read.

    Conflicts with other writers and elections are waited out. Raises EngineError.
    """

    def once() -> Json:
        node = engine.node(node_id)
        spec = copy.deepcopy(node["Spec"])
        change(spec)
        if spec != node["Spec"]:
            engine.node_update(node_id, node["Version"]["Index"], spec)
        return node

    return persist(once, deadline)


def remove(engine: EngineApi, node_id: str, deadline: Deadline) -> None:
    """Remove a node object; one that is gone already is a success. Raises EngineError, NoManager."""
    none_if_missing(lambda: persist(lambda: engine.node_remove(node_id, force=True), deadline))
