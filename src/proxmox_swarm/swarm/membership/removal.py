"""Removing a member: drain, wait, demote, leave, remove. Each step can be repeated after a run was killed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.membership.drain import drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.quorum import reachability
from proxmox_swarm.swarm.quorum.roles import demote, guard, other_manager, retire_dead

#: What a node that is missed may take to be shown as down.
DOWN_MARGIN = 12.0
LEAVE_TIMEOUT = 60.0
#: An election ends within a few ticks; managers that have no leader for so long have no quorum.
ELECTION = 30.0


def remove(
    swarm: Swarm,
    spec: MemberSpec,
    node_id: str,
    *,
    drain_timeout: float,
    role_timeout: float = 120,
    retiring: Sequence[Target] = (),
) -> None:
    """Take the node out of the swarm. A node that is out already is a success; a host that does not answer is tolerated.

    A manager leaves only if the others keep a majority; that is checked at this moment, under the cluster's lock.
    ``retiring`` are other managers that are to go: dead ones among them leave raft first.
    Raises QuorumAtRisk, NoManager, DrainTimeout, RoleTimeout, EngineError, HostError, LockBusy.
    """
    target = spec.target
    local = _identify(swarm, target, node_id)
    known = [*swarm.managers, target]
    _require_other_manager(swarm, target, local, node_id)
    limit = swarm.deadline(min(role_timeout, ELECTION))
    manager = other_manager(swarm.through(known), node_id, limit, str(target))
    if local is not None and not _is_node(local, node_id):
        everyone = nodes.list_nodes(manager.engine, limit)
        if nodes.identity_owner(everyone, local, node_id, partial(heartbeat.missed_after, manager.engine)) is not None:
            _leave(swarm.access, target, local.node_id, force=True)
    node = nodes.get(manager.engine, node_id, limit)
    if node is None:
        # Removed before, by us or by hand; the engine does not notice that by itself and may take itself for a manager.
        _leave_if_node(swarm.access, target, local, node_id, force=True)
        return
    if nodes.role_of(node) == "manager" or nodes.in_raft(node):
        dead = _is_replaced(local, node_id)
        with cluster_lock(swarm.id, f"removing {target}", swarm.clock):
            retire_dead(swarm.through(known), node_id, role_timeout, str(target), retiring)
            # Looked at again: while we waited for our turn another manager may have gone.
            limit = swarm.deadline(ELECTION)
            everyone = reachability.list_nodes(swarm.access, manager.engine, known, limit, besides=node_id)
            node = nodes.find(everyone, node_id) or node
            if nodes.in_raft(node):
                guard(everyone, node, str(target), surely_dead=dead)
            _drain(swarm, manager, node, target, drain_timeout)
            side = target if _is_node(local, node_id) else None
            demote(swarm.through(known), node_id, role_timeout, where=str(target), target=side, surely_dead=dead)
    else:
        _drain(swarm, manager, node, target, drain_timeout)
    _leave_if_node(swarm.access, target, local, node_id, force=local is not None and local.state == "locked")
    _delete(swarm.access, manager.engine, node_id, target, gone=local is not None)


def membership(swarm: Swarm, target: Target) -> str | None:
    """The node id of an engine in this swarm, "" if it does not know its id; None for any other or a silent engine."""
    local = get_local_swarm_info(swarm.access, target)
    if local is None or local.state == "inactive":
        return None
    return local.node_id if (local.cluster_id or swarm.access.cluster_on_disk(target, local.root)) == swarm.id else None


def abandon(swarm: Swarm, target: Target, node_id: str) -> None:
    """Leave a swarm that is being destroyed, without a drain or a quorum. Raises SwarmError, EngineError."""
    _leave(swarm.access, target, node_id, force=True)


def drop_node(swarm: Swarm, node: Json, timeout: float, *, surely_dead: bool) -> None:
    """Remove a node object whose machine is gone or is another one now. Raises as :func:`remove` does."""
    where = f"{nodes.hostname_of(node)} ({nodes.address_of(node)}, id {node['ID']})"
    # One that is no manager for the swarm and yet in raft (half_demoted) is not demoted again, but raft lets go of it here.
    if nodes.role_of(node) == "manager":
        demote(swarm, node["ID"], timeout, where=where, surely_dead=surely_dead)
    manager = swarm.manager(swarm.deadline(timeout))
    nodes.remove(manager.engine, node["ID"], swarm.deadline(ELECTION))


def _drain(swarm: Swarm, manager: Manager, node: Json, target: Target, timeout: float) -> None:
    current = nodes.get(manager.engine, node["ID"], swarm.deadline(30))
    # Tasks of a node that is down are moved by the swarm itself.
    if current is None or not nodes.is_ready(current):
        return
    drain(swarm.access, manager.engine, current, target, swarm.id, timeout)


def _identify(swarm: Swarm, target: Target, node_id: str) -> LocalSwarm | None:
    """The engine's place in the swarm. Locked or in error, it does not know its node id; its certificate names its swarm."""
    local = get_local_swarm_info(swarm.access, target)
    if local is None or local.state not in ("locked", "error"):
        return local
    try:
        ours = swarm.access.cluster_on_disk(target, local.root) == swarm.id
    except OperationError:
        ours = False
    return replace(local, node_id=node_id) if ours else local


def _is_node(local: LocalSwarm | None, node_id: str) -> bool:
    return local is not None and local.state != "inactive" and local.node_id == node_id


def _is_replaced(local: LocalSwarm | None, node_id: str) -> bool:
    """The machine answers, and it is not this node any more."""
    return local is not None and not _is_node(local, node_id)


def _require_other_manager(swarm: Swarm, target: Target, local: LocalSwarm | None, node_id: str) -> None:
    """Raise QuorumAtRisk for the last manager of a swarm: leaving deletes the swarm's state."""
    if local is None or not local.control or local.cluster_id != swarm.id or not _is_node(local, node_id):
        return
    try:
        everyone = swarm.access.engine(target).nodes()
    except OperationError:
        return
    if sum(nodes.in_raft(node) for node in everyone) == 1:
        others = ", ".join(nodes.hostname_of(node) for node in everyone if node["ID"] != node_id)
        raise QuorumAtRisk(
            "removing the last manager",
            target=str(target),
            cause="the swarm's services, secrets and configs would be lost with it"
            + (f", and these nodes left without a manager: {others}" if others else ""),
            hint="Add another manager first. To delete the whole swarm, run `destroy`. Nothing was changed.",
        )


def _leave_if_node(access: Access, target: Target, local: LocalSwarm | None, node_id: str, *, force: bool) -> None:
    """Leave, where the engine still is the node in question; another membership of that machine is not ours to end."""
    if _is_node(local, node_id):
        _leave(access, target, node_id, force=force)


def _leave(access: Access, target: Target, node_id: str, *, force: bool) -> None:
    engine = access.engine(target)
    limit = Deadline.after(LEAVE_TIMEOUT, access.clock)

    def once() -> bool | None:
        try:
            local = local_swarm(engine.info())
            if local.state == "inactive" or (local.node_id and local.node_id != node_id):
                return True
            # The certificate of a demoted manager may still be the old one: the engine then wants force.
            engine.swarm_leave(force=force)
        except EngineError as error:
            if "not part of a swarm" in error.message:
                return True
            if error.status != 503:
                raise
            return None
        except OperationError:
            # The host went away meanwhile: the object is removed all the same.
            return True
        return True

    if limit.poll(once, 0.2) is None:
        raise SwarmError(
            "leaving the swarm",
            target=str(target),
            cause=f"its engine still considers itself a manager after {LEAVE_TIMEOUT:.0f} s",
            hint="Run `up` again.",
        )


def _delete(access: Access, engine: EngineApi, node_id: str, target: Target, *, gone: bool) -> None:
    """Remove the node object; one whose host did not answer has to be down first, or it would run on unseen."""
    if not gone:
        limit = Deadline.after(heartbeat.missed_after(engine) + DOWN_MARGIN, access.clock)

        def down() -> bool | None:
            node = nodes.get(engine, node_id, limit)
            return True if node is None or not nodes.is_ready(node) else None

        if limit.poll(down, 0.5) is None:
            raise SwarmError(
                "removing the node",
                target=str(target),
                cause="it does not answer on SSH, but the swarm still receives its heartbeats",
                hint="Restore SSH access to it, or power the machine off. Then run `up` again.",
            )
    nodes.remove(engine, node_id, Deadline.after(ELECTION, access.clock))
