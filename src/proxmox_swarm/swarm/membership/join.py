"""Joining: a node whose engine is in no swarm becomes a member, ready and as declared."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, find_manager
from proxmox_swarm.swarm.membership import join_request, labels
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.membership.removal import drop_node
from proxmox_swarm.swarm.quorum import leadership
from proxmox_swarm.swarm.quorum.roles import await_manager


def join(
    access: Access,
    spec: MemberSpec,
    others: Sequence[Target],
    cluster_id: str,
    *,
    former_id: str,
    join_timeout: float,
    role_timeout: float,
) -> MemberState:
    """Join through one of ``others``, drained; the declared availability follows with the labels.

    ``former_id`` is the node that this machine was before, if any. Raises as
    :func:`proxmox_swarm.swarm.membership.lifecycle.reconcile` does.
    """
    # Raft takes in one member after the other; several at once time out (and then join all the same).
    purpose = f"joining {spec.target}"
    serial = cluster_lock(cluster_id, purpose, access.clock) if spec.role == "manager" else nullcontext()
    with serial:
        manager = find_manager(access, others, cluster_id, Deadline.after(join_timeout, access.clock))
        _remove_former_nodes(access, spec, others, manager, cluster_id, former_id, role_timeout)
        with leadership.stays(access, cluster_id, purpose):
            limit = Deadline.after(join_timeout, access.clock)
            manager, local = join_request.join(access, spec, manager, others, cluster_id, limit)
            if join_request.has_declared_address(spec, local):
                limit = Deadline.after(role_timeout, access.clock)
                _await_listed(spec, manager, local, limit)
                labels.apply(manager.engine, local.node_id, spec, limit)
                return await_ready(access, spec, manager, local, limit)
        raise join_request.undo(access, spec, manager, others, cluster_id, local, role_timeout)


def await_ready(access: Access, spec: MemberSpec, manager: Manager, local: LocalSwarm, limit: Deadline) -> MemberState:
    """Wait until a member is ready, and reachable if it is a manager; its state then. Raises RoleTimeout, JoinFailed."""

    def ready() -> bool | None:
        node = nodes.get(manager.engine, local.node_id, limit)
        return True if node is not None and nodes.is_ready(node) else None

    if spec.role == "manager":
        await_manager(access, manager, spec.target, local.node_id, limit)
    elif limit.poll(ready) is None:
        raise JoinFailed(
            "waiting for the node to become ready",
            target=str(spec.target),
            cause=f"{manager.target} received no heartbeat from it in {limit.seconds:.0f} s",
            hint=f"Check that 2377/tcp is open from it to {manager.target}, then run `up` again.",
        )
    return MemberState("ok", "", local.node_id, spec.role, spec.availability, dict(spec.labels), local.engine_id)


def _await_listed(spec: MemberSpec, manager: Manager, local: LocalSwarm, limit: Deadline) -> None:
    if limit.poll(lambda: nodes.get(manager.engine, local.node_id, limit)) is None:
        raise JoinFailed(
            "looking for the new node in the swarm",
            target=str(spec.target),
            cause=f"{manager.target} does not list node {local.node_id}",
            hint="Run `up` again.",
        )


def _remove_former_nodes(
    access: Access,
    spec: MemberSpec,
    known: Sequence[Target],
    manager: Manager,
    cluster_id: str,
    former_id: str,
    timeout: float,
) -> None:
    """Remove what earlier machines left at this address: our engine is in no swarm, so none of it is alive.

    A manager's ghost would stay in raft and pass for reachable once this machine answers at its address. A former node whose
    place in raft another engine has taken is that engine's now.
    """
    for node in nodes.list_nodes(manager.engine, Deadline.after(timeout, access.clock)):
        if nodes.address_of(node) == spec.target.address or (node["ID"] == former_id and not nodes.reachable(node)):
            drop_node(access, known, node, cluster_id, timeout, surely_dead=True)
