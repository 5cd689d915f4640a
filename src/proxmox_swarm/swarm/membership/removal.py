"""Remove a member: drain, wait, demote, leave, delete. Each step can be repeated after an interrupted run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.membership.drain import drain, prepare
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.quorum import reachability
from proxmox_swarm.swarm.quorum.roles import demote, guard, other_manager, retire_dead

#: Seconds, in addition to the heartbeat timeout, until the swarm lists a node as down.
DOWN_MARGIN = 12.0
LEAVE_TIMEOUT = 60.0
#: An election takes a few ticks. Managers without a leader after this many seconds have no quorum.
QUORUM_TIMEOUT = 30.0


def remove(
    swarm: Swarm,
    spec: MemberSpec,
    node_id: str,
    *,
    drain_timeout: float,
    role_timeout: float = 120,
    retiring: Sequence[Target] = (),
) -> None:
    """Remove the node from the swarm. Succeeds if the node is already removed, and tolerates an unreachable machine.

    A manager is removed only if the others keep a quorum, which is checked under the cluster lock. ``retiring`` are
    other managers to be demoted or removed; the dead ones leave Raft first.
    Raises QuorumAtRisk, NoManager, DrainTimeout, RoleTimeout, EngineError, HostError, LockBusy.
    """
    target = spec.target
    local = _identify(swarm, target, node_id)
    managers = [*swarm.managers, target]
    _require_other_manager(swarm, target, local, node_id)
    deadline = swarm.deadline(min(role_timeout, QUORUM_TIMEOUT))
    manager = other_manager(swarm.through(managers), node_id, deadline, str(target))
    if local is not None and not _is_node(local, node_id):
        all_nodes = nodes.list_nodes(manager.engine, deadline)
        if nodes.identity_owner(all_nodes, local, node_id, partial(heartbeat.missed_after, manager.engine)) is not None:
            _leave(swarm.access, target, local.node_id, force=True)
    node = nodes.get(manager.engine, node_id, deadline)
    if node is None:
        # The node was already removed. Its engine does not notice that, and may still act as a manager.
        _leave_if_node(swarm.access, target, local, node_id, force=True)
        return
    if node.may_manage:
        dead = _is_replaced(local, node_id)
        with cluster_lock(swarm.id, f"removing {target}", swarm.clock):
            retire_dead(swarm.through(managers), node_id, role_timeout, str(target), retiring)
            # Check again: another manager may have left while this one waited for the lock.
            deadline = swarm.deadline(QUORUM_TIMEOUT)
            all_nodes = reachability.list_nodes(swarm.access, manager.engine, managers, deadline, besides=node_id)
            node = nodes.find(all_nodes, node_id) or node
            if node.in_raft:
                guard(all_nodes, node, str(target), surely_dead=dead)
            _drain(swarm, manager, node, target, drain_timeout)
            confirming_target = target if _is_node(local, node_id) else None
            demote(
                swarm.through(managers),
                node_id,
                role_timeout,
                where=str(target),
                target=confirming_target,
                surely_dead=dead,
            )
    else:
        _drain(swarm, manager, node, target, drain_timeout)
    _leave_if_node(swarm.access, target, local, node_id, force=local is not None and local.state == "locked")
    _delete(swarm.access, manager.engine, node_id, target, host_responded=local is not None)


def membership(swarm: Swarm, target: Target) -> str | None:
    """Return the engine's node id in this swarm, "" if it reports no id, or None if it is no member or unreachable."""
    local = get_local_swarm_info(swarm.access, target)
    if local is None or local.state == "inactive":
        return None
    return local.node_id if (local.cluster_id or swarm.access.cluster_on_disk(target, local.root)) == swarm.id else None


def abandon(swarm: Swarm, target: Target, node_id: str) -> None:
    """Leave a swarm that is being destroyed, without a drain or a quorum. Raises SwarmError, EngineError."""
    _leave(swarm.access, target, node_id, force=True)


def drop_node(swarm: Swarm, node: Node, timeout: float, *, surely_dead: bool) -> None:
    """Remove the node object of a deleted or replaced machine. Raises the same errors as :func:`remove`."""
    # A half-demoted node (a worker that is still in Raft) needs no demotion: the removal also takes it out of Raft.
    if node.is_manager:
        demote(swarm, node.id, timeout, where=str(node), surely_dead=surely_dead)
    manager = swarm.manager(swarm.deadline(timeout))
    nodes.remove(manager.engine, node.id, swarm.deadline(QUORUM_TIMEOUT))


def _drain(swarm: Swarm, manager: Manager, node: Node, target: Target, timeout: float) -> None:
    current = nodes.get(manager.engine, node.id, swarm.deadline(30))
    # The swarm itself reschedules the tasks of a node that is down.
    if current is None or not current.is_ready:
        return
    prepare(swarm, manager.engine, current, target)  # a rebuilt node returns, and may still have its data disk
    drain(swarm.access, manager.engine, current, target, swarm.id, timeout)


def _identify(swarm: Swarm, target: Target, node_id: str) -> LocalSwarm | None:
    """Return the engine's swarm state, or None if it does not respond.

    A locked or failed engine reports no node id. It gets ``node_id`` if its certificate belongs to this swarm.
    """
    local = get_local_swarm_info(swarm.access, target)
    if local is None or local.state not in ("locked", "error"):
        return local
    try:
        in_this_swarm = swarm.access.cluster_on_disk(target, local.root) == swarm.id
    except OperationError:
        in_this_swarm = False
    return replace(local, node_id=node_id) if in_this_swarm else local


def _is_node(local: LocalSwarm | None, node_id: str) -> bool:
    return local is not None and local.state != "inactive" and local.node_id == node_id


def _is_replaced(local: LocalSwarm | None, node_id: str) -> bool:
    """Return whether the machine responds but is no longer this node."""
    return local is not None and not _is_node(local, node_id)


def _require_other_manager(swarm: Swarm, target: Target, local: LocalSwarm | None, node_id: str) -> None:
    """Raise QuorumAtRisk for the last manager of a swarm: leaving deletes the swarm's state."""
    if local is None or not local.control or local.cluster_id != swarm.id or not _is_node(local, node_id):
        return
    try:
        all_nodes = swarm.access.engine(target).nodes()
    except OperationError:
        return
    if sum(node.in_raft for node in all_nodes) == 1:
        others = ", ".join(node.hostname for node in all_nodes if node.id != node_id)
        raise QuorumAtRisk(
            "removing the last manager",
            target=str(target),
            cause="the swarm's services, secrets and configs would be lost"
            + (f", and these nodes would have no manager: {others}" if others else ""),
            hint="Add another manager first. To delete the whole swarm, run `destroy`. Nothing was changed.",
        )


def _leave_if_node(access: Access, target: Target, local: LocalSwarm | None, node_id: str, *, force: bool) -> None:
    """Make the engine leave only if it is still node ``node_id``. Any other membership of the machine is kept."""
    if _is_node(local, node_id):
        _leave(access, target, node_id, force=force)


def _leave(access: Access, target: Target, node_id: str, *, force: bool) -> None:
    engine = access.engine(target)
    deadline = Deadline.after(LEAVE_TIMEOUT, access.clock)

    def attempt() -> bool | None:
        try:
            local = engine.info()
            if local.state == "inactive" or (local.node_id and local.node_id != node_id):
                return True
            # A demoted manager may still have its old certificate. The engine then refuses to leave without force.
            engine.swarm_leave(force=force)
        except EngineError as error:
            if "not part of a swarm" in error.message:
                return True
            if error.status != 503:
                raise
            return None
        except OperationError:
            # The machine has become unreachable. The node object is removed anyway.
            return True
        return True

    if deadline.poll(attempt, 0.2) is None:
        raise SwarmError(
            "leaving the swarm",
            target=str(target),
            cause=f"the node's engine still acts as a manager after {LEAVE_TIMEOUT:.0f} s",
            hint="Run `up` again.",
        )


def _delete(access: Access, engine: EngineApi, node_id: str, target: Target, *, host_responded: bool) -> None:
    """Remove the node object. An unreachable machine must be down first, or its tasks would keep running unnoticed."""
    if not host_responded:
        deadline = Deadline.after(heartbeat.missed_after(engine) + DOWN_MARGIN, access.clock)

        def is_down() -> bool | None:
            node = nodes.get(engine, node_id, deadline)
            return True if node is None or not node.is_ready else None

        if deadline.poll(is_down, 0.5) is None:
            raise SwarmError(
                "removing the node",
                target=str(target),
                cause="the node is unreachable over SSH, but the swarm still receives its heartbeats",
                hint="Restore SSH access to the node, or power its machine off. Then run `up` again.",
            )
    nodes.remove(engine, node_id, Deadline.after(QUORUM_TIMEOUT, access.clock))
