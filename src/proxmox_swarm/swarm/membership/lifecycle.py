"""Reconcile, observe and remove a member of the swarm."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import AuthenticationFailed, HostKeyMismatch
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import ForeignSwarm, HostError, OperationError, SwarmLocked
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.membership import addresses, hostname, join_request, labels
from proxmox_swarm.swarm.membership.drain import await_jobs, drain, prepare
from proxmox_swarm.swarm.membership.join import await_ready, join
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.membership.removal import drop_node, remove
from proxmox_swarm.swarm.membership.verdict import observe
from proxmox_swarm.swarm.quorum.roles import demote, is_half_demoted, is_worker, promote
from proxmox_swarm.swarm.services import extra_task
from proxmox_swarm.swarm.services.one_writer import Writer, moved_by_drain, to_log

__all__ = ["observe", "reconcile", "remove"]

#: Seconds to wait for an engine in state pending or error before looking up its node in the swarm.
SETTLE_TIMEOUT = 5.0


def reconcile(
    swarm: Swarm,
    spec: MemberSpec,
    last: MemberState | None = None,
    *,
    join_timeout: float,
    role_timeout: float,
    drain_timeout: float | None = None,
    retiring: Sequence[Target] = (),
) -> MemberState:
    """Join a node to the swarm if necessary, and apply its declared role, labels, availability and host name.

    A member is updated in place. A node that the swarm no longer lists leaves and rejoins. A node in another swarm is
    refused. An unreachable node is an error, but is still removed from Raft if it is declared as a worker.

    Stale node objects of earlier machines at this address are removed first. So is the node in ``last`` (the recorded
    state) if the node id has changed. ``retiring`` are managers to be demoted or removed; the dead ones among them are
    demoted before this node is.

    Raises ForeignSwarm, SwarmLocked, PortsClosed, JoinFailed, NoManager, QuorumAtRisk, RoleTimeout, EngineError, HostError.
    """
    former_id = last.node_id if last is not None else ""
    deadline = swarm.deadline(join_timeout)
    engine = swarm.access.engine(spec.target)
    others = [target for target in swarm.managers if target.declared.address != spec.target.declared.address]
    try:
        local = _await_engine(engine, deadline, swarm.deadline(min(SETTLE_TIMEOUT, join_timeout)))
    except HostError:
        if spec.role == "worker" and former_id:
            # Report the unreachable node. The next run reports any error from the demotion.
            with suppress(OperationError):
                _demote_unreachable(swarm, spec, former_id, role_timeout)
        raise
    if local.state == "locked" and _unlock(swarm.through(others), spec, former_id, local, deadline):
        local = _await_engine(engine, deadline, swarm.deadline(min(SETTLE_TIMEOUT, join_timeout)))
    if local.state != "inactive":
        membership = _find_own_node(swarm, spec, local, former_id, deadline)
        if membership is not None:
            # Give a member that is reconnecting the full timeout.
            if not local.irreparable and not _is_stranded(swarm, spec, local):
                local = _await_engine(engine, deadline, deadline)
            manager, node = membership
            if local.state == "active" and not is_half_demoted(manager, node, swarm.clock):
                local = addresses.repair(swarm, spec, manager, node, local, join_timeout)
                join_request.require_declared_address(spec, local)
                hostname.restore(swarm.access, spec, local)
                manager = _reconcile_role(swarm, spec, manager, node, local, role_timeout, former_id, retiring)
                if spec.availability == "drain":
                    _prepare_declared_drain(swarm, manager.engine, node, spec.target, drain_timeout or role_timeout)
                else:
                    labels.supply_images(swarm, manager.engine, node, spec)
                    if node.availability == "drain":
                        Writer(manager.engine, swarm.deadline(role_timeout), to_log).wait_on_node(node.id)
                deadline = swarm.deadline(role_timeout)
                labels.apply(manager.engine, local.node_id, spec, deadline)
                if hostname.differs(spec, local.hostname) or hostname.differs(spec, node.hostname):
                    hostname.await_listed(swarm.access, spec, manager.engine, local.node_id)
                    deadline = swarm.deadline(role_timeout)
                return replace(
                    await_ready(swarm.access, spec, manager, local, deadline), hostname=spec.hostname or local.hostname
                )
            drop_node(swarm.through(others), node, role_timeout, surely_dead=False)
        join_request.leave(engine, spec.target, swarm.clock)
    hostname.restore(swarm.access, spec, local)
    state = join(swarm.through(others), spec, former_id=former_id, join_timeout=join_timeout, role_timeout=role_timeout)
    return replace(state, hostname=spec.hostname or local.hostname)


def _prepare_declared_drain(swarm: Swarm, engine: EngineApi, node: Node, target: Target, timeout: float) -> None:
    """Keep a node's services with their data, and drain it now if a service needs an extra task or must stop first."""
    prepare(swarm, engine, node, target)
    await_jobs(engine, node.id, target, swarm.deadline(timeout))
    snapshot = retry_until(partial(Snapshot.read, engine), swarm.deadline(timeout))
    if extra_task.needed(snapshot, node.id) or moved_by_drain(snapshot, node.id):
        drain(swarm.access, engine, node, target, swarm.id, timeout, careful=False)


def _is_stranded(swarm: Swarm, spec: MemberSpec, local: LocalSwarm) -> bool:
    """Return whether all managers known to a worker were replaced while it was offline, so it cannot reconnect."""
    declared = {target.address for target in swarm.managers}
    return spec.target.may_be_offline and bool(local.managers) and declared.isdisjoint(local.managers)


def _await_engine(engine: EngineApi, deadline: Deadline, settle: Deadline) -> LocalSwarm:
    """Wait for dockerd and return its swarm state. An engine in state pending or error is polled until ``settle``."""
    last: LocalSwarm | OperationError | None = None

    def read_state() -> LocalSwarm | None:
        nonlocal last
        try:
            last = local = engine.info()
        except (AuthenticationFailed, HostKeyMismatch):
            raise
        except OperationError as error:
            last = error
            return None
        return None if local.state in ("pending", "error") and not settle.over else local

    found = deadline.poll(read_state) or last
    if isinstance(found, LocalSwarm):
        return found
    assert found is not None  # noqa: S101 - poll calls the function at least once
    raise found


def _unlock(swarm: Swarm, spec: MemberSpec, former_id: str, local: LocalSwarm, deadline: Deadline) -> bool:
    """Unlock an engine with the key from another manager. Return False, without unlocking, if the node was demoted.

    A node that restarted before it learned of its demotion would rejoin Raft if it were unlocked. Raises ForeignSwarm,
    SwarmLocked, NoManager.
    """
    _require_same_swarm(swarm, spec.target, local)
    if not swarm.managers:
        raise SwarmLocked(
            "unlocking the swarm",
            target=str(spec.target),
            cause="this node is the only manager, so no other manager can provide the unlock key",
            hint="Run `proxmox-swarm unlock`, then run this command again.",
        )
    manager = swarm.manager(deadline)
    # A locked engine does not report its node id.
    matching = [
        node
        for node in nodes.list_nodes(manager.engine, deadline)
        if node.id == former_id or nodes.belongs_to(node, spec.target)
    ]
    if not any(node.is_manager for node in matching):
        return False
    autolock.unlock(swarm.access, spec.target, retry_until(manager.engine.swarm_unlock_key, deadline))
    return True


def _demote_unreachable(swarm: Swarm, spec: MemberSpec, node_id: str, timeout: float) -> None:
    """Demote an unreachable manager that is now declared as a worker, because it still counts toward the quorum size."""
    manager = swarm.manager(swarm.deadline(SETTLE_TIMEOUT), avoid=node_id)
    node = nodes.get(manager.engine, node_id, swarm.deadline(SETTLE_TIMEOUT))
    if node is not None and node.may_manage:
        demote(swarm, node_id, timeout, where=str(spec.target))


def _find_own_node(
    swarm: Swarm, spec: MemberSpec, local: LocalSwarm, former_id: str, deadline: Deadline
) -> tuple[Manager, Node] | None:
    """Return a manager and this engine's node object, or None if it has none in the swarm. Raises ForeignSwarm.

    An engine whose swarm component fails to start reports no node id, so ``former_id`` is used for it.
    """
    _require_same_swarm(swarm, spec.target, local)
    manager = swarm.manager(deadline)
    node_id = local.node_id or (former_id if local.state == "error" else "")
    if not node_id:
        return None
    all_nodes = nodes.list_nodes(manager.engine, deadline)
    node = nodes.find(all_nodes, node_id)
    missed_after = partial(heartbeat.missed_after, manager.engine)
    is_own = node is not None and nodes.identity_owner(all_nodes, local, former_id, missed_after, spec.target) is None
    return (manager, node) if node is not None and is_own else None


def _require_same_swarm(swarm: Swarm, target: Target, local: LocalSwarm) -> None:
    """Raise ForeignSwarm for a node that is in another swarm."""
    actual_swarm = local.cluster_id or swarm.access.cluster_on_disk(target, local.root)
    if not actual_swarm or actual_swarm == swarm.id:
        return
    at = f", whose managers are at {', '.join(local.managers)}" if local.managers else ""
    raise ForeignSwarm(
        f"joining swarm {swarm.id}",
        target=str(target),
        cause=f"the node is already a {'manager' if local.control else 'worker'} of swarm {actual_swarm}{at}",
        hint="Remove the node from that swarm first, or remove it from the settings. Nothing was changed.",
    )


def _reconcile_role(
    swarm: Swarm,
    spec: MemberSpec,
    manager: Manager,
    node: Node,
    local: LocalSwarm,
    timeout: float,
    former_id: str,
    retiring: Sequence[Target],
) -> Manager:
    """Remove stale node objects, then promote or demote the node as declared. Return a manager for further requests."""
    managers = [*swarm.managers, spec.target]
    all_nodes = nodes.list_nodes(manager.engine, swarm.deadline(timeout))
    stale = nodes.ghosts(all_nodes, local.node_id, spec.target)
    former = nodes.find(all_nodes, former_id) if former_id != local.node_id else None
    if former is not None and former not in stale:
        stale.append(former)
    for ghost in stale:
        drop_node(swarm.through(managers), ghost, timeout, surely_dead=True)
    if spec.role == "manager" and not node.is_manager:
        promote(swarm, manager, spec.target, local.node_id, timeout)
    elif spec.role == "worker" and not is_worker(swarm.access, spec.target, node, local):
        demote(
            swarm.through(managers),
            local.node_id,
            timeout,
            where=str(spec.target),
            target=spec.target,
            stays=True,
            retiring=retiring,
        )
        return swarm.through(managers).manager(swarm.deadline(timeout), avoid=local.node_id)
    return manager
