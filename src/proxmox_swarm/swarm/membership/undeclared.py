"""Members of a swarm that this stack does not manage: found by their address, and removed where the policy says so."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.membership.drain import drain
from proxmox_swarm.swarm.membership.enrolled import is_enrolled
from proxmox_swarm.swarm.membership.removal import drop_node

MANAGER_TIMEOUT = 20.0


def find(swarm: Swarm, addresses: Collection[str], members: Collection[str] = ()) -> list[dict[str, str]] | None:
    """The nodes at none of the declared ``addresses`` with none of the ids in ``members``; None when no manager answers.

    For an existing host, ``addresses`` also has the fingerprint of its host key.
    Each has ``id``, ``hostname``, ``address`` and ``role``; an enrolled host also has ``enrolled``. What an earlier
    machine left at a declared address is no part of it: that member's own verdict tells of it.
    """
    limit = swarm.deadline(MANAGER_TIMEOUT)
    try:
        engine = swarm.manager(limit).engine
        everyone = persist(engine.nodes, limit)
    except OperationError:
        return None
    found = [
        {
            "id": str(node["ID"]),
            "hostname": nodes.hostname_of(node),
            "address": nodes.address_of(node),
            "role": nodes.role_of(node),
            **({"enrolled": "true"} if is_enrolled(node) else {}),
        }
        for node in everyone
        if _is_foreign(node, addresses, members)
    ]
    return sorted(found, key=lambda node: (node["hostname"], node["id"]))


def remove(
    swarm: Swarm,
    ids: Iterable[str],
    addresses: Collection[str],
    members: Collection[str] = (),
    *,
    drain_timeout: float,
    role_timeout: float,
) -> list[str]:
    """Drain, demote and remove these nodes, one after the other, if they exist and are neither declared nor enrolled.

    Their machines cannot be reached from here: an engine that runs there goes on believing that it is a member, and
    nothing is scheduled on it any more. Returns a line for each removed node. Raises QuorumAtRisk, DrainTimeout, NoManager,
    RoleTimeout, EngineError, LockBusy.
    """
    removed = []
    for node_id in ids:
        limit = swarm.deadline(role_timeout)
        manager = swarm.manager(limit, avoid=node_id)
        node = nodes.get(manager.engine, node_id, limit)
        if node is None or is_enrolled(node) or not _is_foreign(node, addresses, members):
            continue
        name = f"{nodes.hostname_of(node)} ({nodes.address_of(node)}, id {node_id})"
        if nodes.is_ready(node):
            drain(swarm.access, manager.engine, node, name, swarm.id, drain_timeout)
        drop_node(swarm, node, role_timeout, surely_dead=False)
        removed.append(name)
    return removed


def _is_foreign(node: Json, addresses: Collection[str], members: Collection[str]) -> bool:
    # A node whose address the swarm does not know could be anybody's.
    # An existing host is known by its key: its recorded id and address may both be out of date.
    address = nodes.address_of(node)
    return bool(address) and {address, nodes.key_of(node)}.isdisjoint(addresses) and node["ID"] not in members
