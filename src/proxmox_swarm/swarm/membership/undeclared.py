"""Find the swarm nodes that this Pulumi stack does not manage, and remove them if the policy requires it."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.membership.drain import drain
from proxmox_swarm.swarm.membership.enrolled import is_enrolled
from proxmox_swarm.swarm.membership.removal import drop_node

MANAGER_TIMEOUT = 20.0


def find(swarm: Swarm, addresses: Collection[str], members: Collection[str] = ()) -> list[dict[str, str]] | None:
    """Return the nodes that match neither the declared ``addresses`` nor the ids in ``members``.

    Returns None if no manager responds. ``addresses`` also contains the host key fingerprints of existing hosts. Each
    result has ``id``, ``hostname``, ``address`` and ``role``; an enrolled host also has ``enrolled``. Stale nodes at a
    declared address are omitted, because the declared member's verdict reports them.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    try:
        engine = swarm.manager(deadline).engine
        all_nodes = retry_until(engine.nodes, deadline)
    except OperationError:
        return None
    found = [
        {
            "id": node.id,
            "hostname": node.hostname,
            "address": node.address,
            "role": node.role,
            **({"enrolled": "true"} if is_enrolled(node) else {}),
        }
        for node in all_nodes
        if _is_unmanaged(node, addresses, members)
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
    """Drain, demote and remove these nodes one at a time, skipping any that are missing, declared or enrolled.

    There is no SSH access to their machines, so their engines still report being members but receive no more tasks.
    Returns a description of each removed node. Raises QuorumAtRisk, DrainTimeout, NoManager, RoleTimeout, EngineError,
    LockBusy.
    """
    removed = []
    for node_id in ids:
        deadline = swarm.deadline(role_timeout)
        manager = swarm.manager(deadline, avoid=node_id)
        node = nodes.get(manager.engine, node_id, deadline)
        if node is None or is_enrolled(node) or not _is_unmanaged(node, addresses, members):
            continue
        if node.is_ready:
            drain(swarm.access, manager.engine, node, str(node), swarm.id, drain_timeout)
        drop_node(swarm, node, role_timeout, surely_dead=False)
        removed.append(str(node))
    return removed


def _is_unmanaged(node: Node, addresses: Collection[str], members: Collection[str]) -> bool:
    # A node without a known address could be a declared node, so it never counts as unmanaged.
    # An existing host is identified by its host key, because its recorded id and address may both be out of date.
    address = node.address
    return bool(address) and {address, node.fingerprint}.isdisjoint(addresses) and node.id not in members
