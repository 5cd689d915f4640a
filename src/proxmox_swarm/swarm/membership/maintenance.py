"""Node maintenance: drain the node, run an action, and restore it. Managers go one at a time, workers in parallel."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import MachineOff, OperationError, QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import unfinished_tasks
from proxmox_swarm.swarm.membership import labels
from proxmox_swarm.swarm.membership.drain import await_jobs, drain, prepare
from proxmox_swarm.swarm.membership.drain_forecast import Affected
from proxmox_swarm.swarm.quorum import leadership, reachability
from proxmox_swarm.swarm.quorum.majority import can_pause, quorum_of
from proxmox_swarm.swarm.quorum.roles import recovery_hint, retire_dead
from proxmox_swarm.swarm.services.one_writer import Writer, is_slow_writer, to_log

#: The maximum number of managers (settings/rules/nodes.py). A manager may have to wait for the maintenance of each.
MAX_MANAGERS = 7


def with_node_drained(
    swarm: Swarm,
    target: Target,
    action: Callable[[], None],
    *,
    drain_timeout: float,
    back_timeout: float,
    retiring: Sequence[Target] = (),
    report: Callable[[Affected], None] | None = None,
) -> None:
    """Drain the node, run ``action``, wait until the node is ready again, and restore its availability.

    With autolock, the node is unlocked with the key that was read beforehand. A manager goes down only if the others
    keep a quorum, and the cluster stays locked until it is back. Dead managers in ``retiring`` (managers to be demoted
    or removed) leave Raft first. Several workers can be down together, but never together with a manager.

    If ``action`` fails or is interrupted, the node is still awaited and restored before the error is raised; only
    MachineOff is raised immediately. An interrupted drain is undone. A node that this call did not drain keeps its
    availability. ``report`` receives each service that will wait for the node, or will start without its data.

    Raises QuorumAtRisk, DrainTimeout, NoManager, RoleTimeout, EngineError, LockBusy, SwarmLocked, and SwarmError if the
    node does not come back.
    """
    lock_timeout = MAX_MANAGERS * (drain_timeout + 2 * back_timeout)
    with _maintenance_locks(swarm, target, lock_timeout):
        deadline = swarm.deadline(back_timeout)
        manager = _manager(swarm, target, deadline)
        all_nodes = nodes.list_nodes(manager.engine, deadline)
        # Read now: once the only manager is locked, no engine returns the key.
        key = retry_until(manager.engine.swarm_unlock_key, deadline)
        node = _find_node(swarm.access, target, all_nodes)
        if node is None:
            action()
            return
        maintenance = _Maintenance(swarm, target, node, key, back_timeout)
        if node.in_raft:
            known = [*swarm.managers, *retiring]
            retire_dead(swarm.through(known), node.id, back_timeout, str(target), retiring)
            maintenance.guard(manager)
        prepare(swarm, manager.engine, node, target, report)
        # A single-node swarm is not drained, because its tasks have nowhere to go.
        drains = node.availability != "drain" and node.is_ready and len(all_nodes) > 1
        if not drains:
            await_jobs(manager.engine, node.id, target, swarm.deadline(drain_timeout))
        leader = maintenance.drain(manager, drain_timeout if drains else None)
        leader = maintenance.run(action, leader)
        if node.in_raft:
            manager = swarm.manager(swarm.deadline(back_timeout))
            leadership.settle(manager.engine, leader, swarm.clock)


def restart_engine(
    target: Target,
    managers: Sequence[Target],
    restart: Callable[[], None],
    *,
    drain_timeout: float,
    back_timeout: float,
    retiring: Sequence[Target] = (),
    report: Callable[[Affected], None] | None = None,
    access: Access = SSH,
) -> None:
    """Run ``restart``, which restarts dockerd. A swarm member is drained first: see :func:`with_node_drained`."""
    local = get_local_swarm_info(access, target)
    if local is None:
        # Another operation may have stopped the engine. That operation holds the lock until the engine is back.
        with _cluster_lock_of(access, [m for m in managers if m.address != target.address], f"restart of {target}"):
            local = get_local_swarm_info(access, target)
            if local is None:
                restart()
                return
    # A locked engine runs no tasks, so it needs no drain. A later step unlocks it.
    if local.state in ("inactive", "locked"):
        restart()
        return
    with_node_drained(
        Swarm([*managers, target], local.cluster_id or access.cluster_on_disk(target, local.root), access),
        target,
        restart,
        drain_timeout=drain_timeout,
        back_timeout=back_timeout,
        retiring=retiring,
        report=report,
    )


def _cluster_lock_of(access: Access, managers: Sequence[Target], purpose: str) -> AbstractContextManager[None]:
    """Return the lock of these managers' swarm, or a null context if no manager responds."""
    states = (get_local_swarm_info(access, manager) for manager in managers)
    cluster_id = next((local.cluster_id for local in states if local is not None and local.cluster_id), "")
    return cluster_lock(cluster_id, purpose, access.clock) if cluster_id else contextlib.nullcontext()


@contextlib.contextmanager
def _maintenance_locks(swarm: Swarm, target: Target, timeout: float) -> Iterator[None]:
    """Hold the locks that are required while this node is down."""
    purpose = f"maintenance of {target}"
    local = get_local_swarm_info(swarm.access, target)
    # Treat an engine with an unknown role as a manager: the exclusive locks are always safe, only slower.
    if local is not None and local.state == "active" and not local.control:
        with leadership.lock_stable_leader(swarm, purpose):
            yield
    else:
        with (
            cluster_lock(swarm.id, purpose, swarm.clock, timeout),
            leadership.lock_for_leader_change(swarm, purpose),
        ):
            yield


@dataclass
class _Maintenance:
    """The maintenance of one node. ``key`` is the unlock key; ``drained`` means that this run drained the node."""

    swarm: Swarm
    target: Target
    node: Node
    key: str
    back_timeout: float
    drained: bool = False
    #: Whether the other managers can elect a leader without this node. One of two managers cannot.
    has_successor: bool = False
    #: Whether a container on the node may still write to its data a minute after the drain has begun.
    has_slow_writers: bool = False

    def guard(self, manager: Manager) -> str:
        """Raise QuorumAtRisk unless this manager can go down temporarily. Return the leader's id."""
        node_id = self.node.id
        all_nodes = reachability.list_nodes(
            self.swarm.access, manager.engine, self.swarm.managers, self._deadline(), besides=node_id
        )
        node = nodes.find(all_nodes, node_id) or self.node
        quorum = quorum_of(all_nodes)
        self.has_successor = quorum.margin > 0
        reason = can_pause(quorum, reachable=node.is_reachable_manager)
        if reason is not None:
            raise QuorumAtRisk(
                "starting maintenance",
                target=str(self.target),
                cause=reason,
                hint=f"{recovery_hint(all_nodes, node)} Nothing was changed.",
            )
        return leadership.leader_of(all_nodes)

    def drain(self, manager: Manager, drain_timeout: float | None) -> str:
        """Drain the node unless ``drain_timeout`` is None, then recheck the quorum, because a drain takes a long time.

        Returns the leader's id, or "" for a worker. Any failure, including Ctrl-C, restores the availability, so that
        the next run does not mistake "drain" for the node's original availability.
        """
        try:
            if drain_timeout is not None:
                tasks = unfinished_tasks(manager.engine, self.node.id, self._deadline())
                self.drained, self.has_slow_writers = True, any(is_slow_writer(task.template) for task in tasks)
                drain(self.swarm.access, manager.engine, self.node, self.target, self.swarm.id, drain_timeout)
            return self.guard(manager) if self.node.in_raft else ""
        except BaseException:
            _ignoring_errors(self._restore_availability)
            raise

    def run(self, action: Callable[[], None], leader: str) -> str:
        """Run ``action``, wait until the node is back, and restore its availability. A leader steps down first.

        Returns the id of the node that was the leader while ``action`` ran.
        """
        others = [manager for manager in self.swarm.managers if manager.address != self.target.address]
        steps_down = leader == self.node.id and self.has_successor and len(others) > 0
        try:
            if steps_down:
                leader = leadership.step_down(self.swarm.through(others), self.target, leader)
            action()
        except MachineOff:  # the VM will not start by itself, so there is nothing to wait for
            raise
        except BaseException:
            if steps_down:
                _ignoring_errors(lambda: self.swarm.access.start_engine(self.target))
            _ignoring_errors(self._await_and_restore)
            raise
        if steps_down:
            _ignoring_errors(lambda: self.swarm.access.start_engine(self.target))  # most actions already started it
        self._await_and_restore()
        return leader

    def _await_and_restore(self) -> None:
        try:
            _await_back(self.swarm, self.target, self.node.id, self.key, self._deadline())
        except OperationError:
            raise
        except BaseException:
            _ignoring_errors(self._restore_availability)
            raise
        self._restore_availability()

    def _restore_availability(self) -> None:
        def restored(current: Node) -> Node:
            # A user may have drained the node manually in the meantime.
            return labels.with_declared(current, current.labels, self.node.availability)

        if self.drained:
            deadline = self._deadline()
            manager = self.swarm.manager(deadline)
            writer = Writer(manager.engine, deadline, to_log)
            if self.has_slow_writers:
                _ignoring_errors(lambda: writer.wait_on_node(self.node.id))
            nodes.edit(manager.engine, self.node.id, restored, writer.deadline)

    def _deadline(self) -> Deadline:
        return self.swarm.deadline(self.back_timeout)


def _ignoring_errors(clean_up: Callable[[], None]) -> None:
    """Run a cleanup step and suppress its errors, so that they do not hide the original error."""
    with contextlib.suppress(OperationError):
        clean_up()


def _manager(swarm: Swarm, target: Target, deadline: Deadline) -> Manager:
    """Return a manager for the maintenance requests, preferring one other than the node itself."""
    others = [manager for manager in swarm.managers if manager.address != target.address]
    try:
        return swarm.through(others).manager(Deadline.after(min(5.0, deadline.left), deadline.clock))
    except OperationError:
        return swarm.manager(deadline)


def _find_node(access: Access, target: Target, all_nodes: Sequence[Node]) -> Node | None:
    local = get_local_swarm_info(access, target)
    if local is not None and local.state != "locked":  # a locked engine does not report its node id
        return (
            None if nodes.identity_owner(all_nodes, local, "", target=target) else nodes.find(all_nodes, local.node_id)
        )
    return next((node for node in all_nodes if nodes.belongs_to(node, target)), None)


def _await_back(swarm: Swarm, target: Target, node_id: str, key: str, deadline: Deadline) -> None:
    reason = ""

    def is_back() -> bool | None:
        nonlocal reason
        reason = _not_ready_reason(swarm, target, node_id, key)
        return None if reason else True

    if deadline.poll(is_back, 0.2) is None:
        raise SwarmError(
            "waiting for the node to come back",
            target=str(target),
            cause=f"the node is not ready after {deadline.seconds:.0f} s, and stays drained: {reason}",
            hint="Check `systemctl status docker` on that node, then run this command again.",
        )


def _not_ready_reason(swarm: Swarm, target: Target, node_id: str, key: str) -> str:
    """Return why the node is not ready yet, or "" if it is ready. Unlocks the engine if it is locked."""
    try:
        local = swarm.access.engine(target).info()
    except OperationError as error:
        return f"its engine does not respond ({_first_line(error)})"
    if local.state == "locked":
        autolock.unlock(swarm.access, target, key)
    if local.state != "active" or local.error:
        return f"its engine's swarm state is {local.state}" + (f" ({local.error})" if local.error else "")
    try:
        node = nodes.find(swarm.manager(swarm.deadline(1)).engine.nodes(), node_id)
    except OperationError as error:
        return f"no manager responds ({_first_line(error)})"
    if node is None:
        return f"the swarm no longer lists node {node_id}"
    if not node.is_ready:
        return f"the swarm lists it as {node.state}"
    return "the leader cannot reach this manager" if node.is_unreachable_manager else ""


def _first_line(error: OperationError) -> str:
    return error.cause.partition("\n")[0] or error.action
