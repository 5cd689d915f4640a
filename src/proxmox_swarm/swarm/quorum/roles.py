"""Promote and demote nodes. Both are asynchronous, so each waits until the swarm and the node's engine confirm it."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import (
    NoManager,
    OperationError,
    QuorumAtRisk,
    RoleTimeout,
    none_if_missing,
)
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import AVOIDED, Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.quorum import leadership, reachability
from proxmox_swarm.swarm.quorum.majority import Quorum, can_remove, quorum_of

#: Seconds to wait for an unreachable node to confirm its demotion.
UNREACHABLE_TIMEOUT = 15.0
#: Seconds within which a demotion that is in progress removes the node from Raft.
DEMOTION_TIMEOUT = 20.0


def promote(swarm: Swarm, manager: Manager, target: Target, node_id: str, timeout: float) -> None:
    """Promote a worker, and wait until the leader reaches it and its own engine reports the manager role.

    Raises RoleTimeout, EngineError, LockBusy.
    """
    with cluster_lock(swarm.id, f"promoting {target}", swarm.clock):
        deadline = swarm.deadline(timeout)
        nodes.edit(manager.engine, node_id, lambda current: current.changed(role="manager"), deadline)
        await_manager(swarm.access, manager, target, node_id, deadline)


def await_manager(access: Access, manager: Manager, target: Target, node_id: str, deadline: Deadline) -> None:
    """Wait until both the swarm and the node's own engine report a working manager. Raises RoleTimeout."""

    def is_promoted() -> bool | None:
        node = nodes.get(manager.engine, node_id, deadline)
        if node is None or not node.is_reachable_manager or not node.is_ready:
            return None
        local = get_local_swarm_info(access, target)
        return True if local is not None and local.control and local.state == "active" else None

    if deadline.poll(is_promoted) is None:
        raise RoleTimeout(
            "waiting for the node to become a manager",
            target=str(target),
            cause=f"the other managers cannot reach the node after {deadline.seconds:.0f} s",
            hint="Check that 2377/tcp is open between this node and the other managers, then run `up` again.",
        )


def demote(
    swarm: Swarm,
    node_id: str,
    timeout: float,
    *,
    where: str,
    target: Target | None = None,
    stays: bool = False,
    surely_dead: bool = False,
    retiring: Sequence[Target] = (),
) -> None:
    """Demote a manager if the other managers keep a quorum, and wait until it has left Raft.

    With ``target``, the node's own engine must confirm the demotion. If the node ``stays`` in the swarm, also wait for
    its worker certificate. ``surely_dead`` means that no engine runs with this node id, whatever the swarm reports.
    ``retiring`` are other managers to be demoted or removed; the dead ones are demoted first.
    Raises QuorumAtRisk, NoManager, RoleTimeout, EngineError, LockBusy.
    """
    purpose = f"demoting {where}"
    with cluster_lock(swarm.id, purpose, swarm.clock), leadership.lock_for_leader_change(swarm, purpose):
        retire_dead(swarm, node_id, timeout, where, retiring)
        deadline = swarm.deadline(timeout)
        manager = other_manager(swarm, node_id, deadline, where)
        all_nodes = reachability.list_nodes(swarm.access, manager.engine, swarm.managers, deadline, besides=node_id)
        node = nodes.find(all_nodes, node_id)
        if node is None:
            return
        if node.in_raft:
            guard(all_nodes, node, where, surely_dead=surely_dead)
        # After force-new-cluster the node is no longer in Raft, so there is nothing to demote.
        none_if_missing(
            lambda: nodes.edit(manager.engine, node_id, lambda current: current.changed(role="worker"), deadline)
        )
        _await_worker(swarm.access, manager, target, node_id, deadline, where, stays=stays)
        leadership.settle(manager.engine, leadership.leader_of(all_nodes), swarm.clock)


def retire_dead(swarm: Swarm, node_id: str, timeout: float, where: str, retiring: Sequence[Target]) -> None:
    """Demote the unreachable managers in ``retiring``, so that node ``node_id`` can go down afterwards.

    A dead manager still counts toward the quorum size, so a healthy manager cannot be spared until the dead one has
    left Raft. Raises the same errors as :func:`demote`.
    """
    addresses = {target.address for target in retiring}
    if not addresses:
        return
    deadline = swarm.deadline(timeout)
    manager = other_manager(swarm, node_id, deadline, where)
    for node in reachability.list_nodes(
        swarm.access, manager.engine, [*swarm.managers, *retiring], deadline, besides=node_id
    ):
        if node.is_unreachable_manager and node.id != node_id and node.address in addresses:
            demote(swarm, node.id, timeout, where=f"{node.hostname}, which is down")


def other_manager(swarm: Swarm, node_id: str, deadline: Deadline, where: str) -> Manager:
    """Return a manager other than this node. Raises QuorumAtRisk if only this node responds, NoManager if none does."""
    try:
        return swarm.manager(deadline, avoid=node_id)
    except NoManager as error:
        if AVOIDED not in error.cause:
            raise
        raise QuorumAtRisk(
            "removing or demoting the manager",
            target=where,
            cause=f"this node is the only manager of swarm {swarm.id} that responds. {error.cause}",
            hint="Bring another manager back online first, or declare an additional manager.",
        ) from error


def guard(all_nodes: Sequence[Node], node: Node, where: str, *, surely_dead: bool = False) -> None:
    """Raise QuorumAtRisk unless this manager can leave Raft now. ``all_nodes`` must come from :mod:`reachability`."""
    quorum = quorum_of(all_nodes)
    reachable = node.is_reachable_manager
    if surely_dead and reachable:
        quorum = Quorum(quorum.managers, quorum.reachable - 1)
        reachable = False
    reason = can_remove(quorum, reachable=reachable)
    if reason is not None:
        raise QuorumAtRisk(
            "removing or demoting the manager",
            target=where,
            cause=reason,
            hint=f"{recovery_hint(all_nodes, node)} Nothing was changed.",
        )


def recovery_hint(all_nodes: Sequence[Node], node: Node) -> str:
    """Return the hint for a quorum that cannot lose a manager: recover the managers that are down, or add one."""
    down = [other.hostname for other in all_nodes if other.is_unreachable_manager and other.id != node.id]
    if not down:
        return "Add a manager first."
    subject, pronoun = form(down, "that manager is", "those managers are"), form(down, "it", "them")
    return (
        f"Run `up`, which brings {', '.join(down)} back first. "
        f"If {subject} permanently lost, remove {pronoun} from the settings."
    )


def _await_worker(
    access: Access,
    manager: Manager,
    target: Target | None,
    node_id: str,
    deadline: Deadline,
    where: str,
    *,
    stays: bool,
) -> None:
    grace: list[Deadline] = []

    def is_demoted() -> bool | None:
        node = nodes.get(manager.engine, node_id, deadline)
        if node is not None and node.in_raft:
            return None
        local = get_local_swarm_info(access, target) if target is not None else None
        if local is None and target is not None:
            # The node has left Raft. If it has become unreachable, it will never confirm that.
            grace[:] = grace or [Deadline.after(UNREACHABLE_TIMEOUT, deadline.clock)]
            return True if grace[0].over else None
        if local is None or target is None:
            return True
        return None if local.control or (stays and not _has_worker_certificate(access, target, local)) else True

    if deadline.poll(is_demoted) is None:
        raise RoleTimeout(
            "demoting the manager",
            target=where,
            cause=f"the node is still a manager after {deadline.seconds:.0f} s",
            hint="The demotion continues in the background, and takes 30 s if the node was just promoted. Run `up` again.",
        )


def is_worker(access: Access, target: Target, node: Node, local: LocalSwarm) -> bool:
    """Return whether a node is fully demoted: in its spec, in Raft, in its engine and in its certificate."""
    manages = node.may_manage or local.control
    return not manages and _has_worker_certificate(access, target, local)


def _has_worker_certificate(access: Access, target: Target, local: LocalSwarm) -> bool:
    """Return whether a demoted node has its worker certificate, which arrives seconds after it leaves Raft.

    An engine that restarts before then starts as a manager and rejoins Raft (seen with Docker Engine 26.1). A locked
    engine receives no certificate, so the result for it is True.
    """
    if local.state not in ("active", "pending"):
        return True
    try:
        return access.role_on_disk(target, local.root) != "manager"
    except OperationError:
        return False


def is_half_demoted(manager: Manager, node: Node, clock: Clock) -> bool:
    """Return whether a restart interrupted the node's demotion, leaving a worker that stays in Raft permanently.

    Waits for a demotion that is still in progress. Raises EngineError.
    """
    if not node.is_being_demoted:
        return False
    deadline = Deadline.after(DEMOTION_TIMEOUT, clock)

    def settled() -> bool | None:
        current = nodes.get(manager.engine, node.id, deadline)
        return True if current is None or not current.is_being_demoted else None

    return deadline.poll(settled, 0.5) is None
