"""Join a node that is in no swarm, and wait until it is ready with its declared role and labels."""

from __future__ import annotations

from contextlib import nullcontext

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.membership import join_request, labels
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.membership.removal import drop_node
from proxmox_swarm.swarm.quorum import leadership
from proxmox_swarm.swarm.quorum.roles import await_manager
from proxmox_swarm.swarm.services import built_images


def join(swarm: Swarm, spec: MemberSpec, *, former_id: str, join_timeout: float, role_timeout: float) -> MemberState:
    """Join the node through one of the managers. It joins drained, then gets its declared labels and availability.

    ``former_id`` is the machine's previous node id, if any. Raises the same errors as
    :func:`proxmox_swarm.swarm.membership.lifecycle.reconcile`.
    """
    # Raft adds one member at a time. Concurrent manager joins time out, although they complete later.
    purpose = f"joining {spec.target}"
    serial = cluster_lock(swarm.id, purpose, swarm.clock) if spec.role == "manager" else nullcontext()
    with serial:
        manager = swarm.manager(swarm.deadline(join_timeout))
        _remove_former_nodes(swarm, spec, manager, former_id, role_timeout)
        with leadership.lock_stable_leader(swarm, purpose):
            deadline = swarm.deadline(join_timeout)
            manager, local = join_request.join(swarm, spec, manager, deadline)
            if join_request.has_declared_address(spec, local):
                deadline = swarm.deadline(role_timeout)
                _await_listed(spec, manager, local, deadline)
                if built_images.in_use(manager.engine, deadline):
                    await_ready(swarm.access, spec, manager, local, deadline)  # until then, its platform is unknown
                    node = retry_until(lambda: manager.engine.node(local.node_id), deadline)
                    labels.supply_images(swarm, manager.engine, node, spec)
                    deadline = swarm.deadline(role_timeout)
                labels.apply(manager.engine, local.node_id, spec, deadline)
                return await_ready(swarm.access, spec, manager, local, deadline)
        raise join_request.undo(swarm, spec, manager, local, role_timeout)


def await_ready(
    access: Access, spec: MemberSpec, manager: Manager, local: LocalSwarm, deadline: Deadline
) -> MemberState:
    """Wait until a node is ready (and reachable, for a manager) and return its state. Raises RoleTimeout, JoinFailed."""

    def ready() -> bool | None:
        node = nodes.get(manager.engine, local.node_id, deadline)
        return True if node is not None and node.is_ready else None

    if spec.role == "manager":
        await_manager(access, manager, spec.target, local.node_id, deadline)
    elif deadline.poll(ready) is None:
        raise JoinFailed(
            "waiting for the node to become ready",
            target=str(spec.target),
            cause=f"{manager.target} received no heartbeat from the node within {deadline.seconds:.0f} s",
            hint=f"Check that 2377/tcp is open from the node to {manager.target}, then run `up` again.",
        )
    return MemberState("ok", "", local.node_id, spec.role, spec.availability, dict(spec.labels), local.engine_id)


def _await_listed(spec: MemberSpec, manager: Manager, local: LocalSwarm, deadline: Deadline) -> None:
    if deadline.poll(lambda: nodes.get(manager.engine, local.node_id, deadline)) is None:
        raise JoinFailed(
            "looking for the new node in the swarm",
            target=str(spec.target),
            cause=f"{manager.target} does not list node {local.node_id}",
            hint="Run `up` again.",
        )


def _remove_former_nodes(swarm: Swarm, spec: MemberSpec, manager: Manager, former_id: str, timeout: float) -> None:
    """Remove the node objects from this machine's earlier joins. They are all stale, because its engine is in no swarm.

    A stale manager would stay in Raft and appear reachable once this machine responds at its address. The former node
    is kept if another engine has taken its place in Raft.
    """
    for node in nodes.list_nodes(manager.engine, swarm.deadline(timeout)):
        if nodes.belongs_to(node, spec.target) or (node.id == former_id and not node.is_reachable_manager):
            drop_node(swarm, node, timeout, surely_dead=True)
