"""Maintenance of a node: drain it, do the work, bring it back. One manager at a time; workers in parallel."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import MachineOff, OperationError, QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.local import local_swarm
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.membership import labels
from proxmox_swarm.swarm.membership.drain import drain
from proxmox_swarm.swarm.quorum import leadership, reachability
from proxmox_swarm.swarm.quorum.majority import can_pause, quorum_of
from proxmox_swarm.swarm.quorum.roles import recovery_hint, retire_dead

#: Other managers' turns come first; a swarm has no more of them than this (settings/rules/nodes.py).
TURNS = 7


def with_node_drained(
    swarm: Swarm,
    target: Target,
    action: Callable[[], None],
    *,
    drain_timeout: float,
    back_timeout: float,
    retiring: Sequence[Target] = (),
) -> None:
    """Drain the node, run ``action``, wait until the node is back and ready, restore its availability.

    With autolock on, the node is unlocked with the key that the swarm had before. A manager goes down only where the others
    keep a majority, and the cluster's lock is held until it is back; dead managers among ``retiring``, which are to be
    demoted or removed, leave raft first. Several workers may be down together, but not together with a manager. When
    ``action`` fails or is interrupted the node is still waited for and restored, and the error raised; MachineOff is raised
    at once. An interrupted drain is undone. A node that this run has not drained keeps its availability. Raises QuorumAtRisk,
    DrainTimeout, NoManager, RoleTimeout, EngineError, LockBusy, SwarmLocked, SwarmError when it does not come back.
    """
    turns = TURNS * (drain_timeout + 2 * back_timeout)
    with _exclusive(swarm, target, turns):
        limit = swarm.deadline(back_timeout)
        manager = _manager(swarm, target, limit)
        everyone = nodes.list_nodes(manager.engine, limit)
        # Read now: once the only manager is locked, no engine returns the key.
        key = persist(manager.engine.swarm_unlock_key, limit)
        node = _find_node(swarm.access, target, everyone)
        if node is None:
            action()
            return
        maintenance = _Maintenance(swarm, target, node, key, back_timeout)
        if nodes.in_raft(node):
            known = [*swarm.managers, *retiring]
            retire_dead(swarm.through(known), node["ID"], back_timeout, str(target), retiring)
            maintenance.guard(manager)
        # The tasks of a single node have nowhere to go: it is not drained, only waited for.
        drains = nodes.availability_of(node) != "drain" and nodes.is_ready(node) and len(everyone) > 1
        leader = maintenance.drain(manager, drain_timeout if drains else None)
        leader = maintenance.run(action, leader)
        if nodes.in_raft(node):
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
    access: Access = SSH,
) -> None:
    """Run ``restart``, which restarts dockerd; with the node out of work if it is in a swarm. Raises as with_node_drained."""
    local = get_local_swarm_info(access, target)
    if local is None:
        # Another operation may have stopped it, and holds the lock until it is back.
        with _cluster_lock_of(access, [m for m in managers if m.address != target.address], f"restart of {target}"):
            local = get_local_swarm_info(access, target)
            if local is None:
                restart()
                return
    # A locked one is out already, and whoever unlocks it comes later.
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
    )


def _cluster_lock_of(access: Access, managers: Sequence[Target], purpose: str) -> AbstractContextManager[None]:
    """The lock of the swarm that these managers are of; none where no manager answers."""
    places = (get_local_swarm_info(access, manager) for manager in managers)
    cluster_id = next((place.cluster_id for place in places if place is not None and place.cluster_id), "")
    return cluster_lock(cluster_id, purpose, access.clock) if cluster_id else contextlib.nullcontext()


@contextlib.contextmanager
def _exclusive(swarm: Swarm, target: Target, timeout: float) -> Iterator[None]:
    """The locks under which this node may be out."""
    purpose = f"maintenance of {target}"
    local = get_local_swarm_info(swarm.access, target)
    # An engine that does not say what it is counts as a manager: exclusive is always right, only slower.
    if local is not None and local.state == "active" and not local.control:
        with leadership.stays(swarm, purpose):
            yield
    else:
        with (
            cluster_lock(swarm.id, purpose, swarm.clock, timeout),
            leadership.may_change(swarm, purpose),
        ):
            yield


@dataclass
class _Maintenance:
    """The maintenance of one node. ``key`` unlocks it; ``drained`` says that this run has drained it."""

    swarm: Swarm
    target: Target
    node: Json
    key: str
    back_timeout: float
    drained: bool = False

    def guard(self, manager: Manager) -> str:
        """The leader's id. Raises QuorumAtRisk unless this manager may be out for a while."""
        node_id = self.node["ID"]
        everyone = reachability.list_nodes(
            self.swarm.access, manager.engine, self.swarm.managers, self._back(), besides=node_id
        )
        node = nodes.find(everyone, node_id) or self.node
        reason = can_pause(quorum_of(everyone), reachable=nodes.reachable(node))
        if reason is not None:
            raise QuorumAtRisk(
                "starting maintenance",
                target=str(self.target),
                cause=reason,
                hint=f"{recovery_hint(everyone, node)} Nothing was changed.",
            )
        return leadership.leader_of(everyone)

    def drain(self, manager: Manager, drain_timeout: float | None) -> str:
        """Drain it, unless there is no time given for it, and look once more: a drain takes long. The leader's id.

        Whatever breaks it off, Ctrl-C too, it is put back: the next run must not take "drained" for what the node was.
        """
        try:
            if drain_timeout is not None:
                self.drained = True
                drain(self.swarm.access, manager.engine, self.node, self.target, self.swarm.id, drain_timeout)
            return self.guard(manager) if nodes.in_raft(self.node) else ""
        except BaseException:
            _ignoring_errors(self._restore_availability)
            raise

    def run(self, action: Callable[[], None], leader: str) -> str:
        """Run ``action``, wait until the node is back, restore its availability; a leader's engine is stopped before.

        Returns who led while ``action`` ran.
        """
        others = [manager for manager in self.swarm.managers if manager.address != self.target.address]
        steps_down = leader == self.node["ID"] and len(others) > 0
        try:
            if steps_down:
                leader = leadership.step_down(self.swarm.through(others), self.target, leader)
            action()
        except MachineOff:  # it will not come back by itself
            raise
        except BaseException:
            if steps_down:
                _ignoring_errors(lambda: self.swarm.access.start_engine(self.target))
            _ignoring_errors(self._await_and_restore)
            raise
        if steps_down:
            _ignoring_errors(lambda: self.swarm.access.start_engine(self.target))  # most actions have done so
        self._await_and_restore()
        return leader

    def _await_and_restore(self) -> None:
        try:
            _await_back(self.swarm, self.target, self.node["ID"], self.key, self._back())
        except OperationError:
            raise
        except BaseException:
            _ignoring_errors(self._restore_availability)
            raise
        self._restore_availability()

    def _restore_availability(self) -> None:
        if self.drained:
            back = self._back()
            manager = self.swarm.manager(back)
            nodes.update(manager.engine, self.node["ID"], _availability(nodes.availability_of(self.node)), back)

    def _back(self) -> Deadline:
        return self.swarm.deadline(self.back_timeout)


def _ignoring_errors(clean_up: Callable[[], None]) -> None:
    """Clean up after an error. That one is the news; that this fails as well follows from it."""
    with contextlib.suppress(OperationError):
        clean_up()


def _manager(swarm: Swarm, target: Target, limit: Deadline) -> Manager:
    """A manager to work through: another one than the node itself where there is one."""
    others = [manager for manager in swarm.managers if manager.address != target.address]
    try:
        return swarm.through(others).manager(Deadline.after(min(5.0, limit.left), limit.clock))
    except OperationError:
        return swarm.manager(limit)


def _find_node(access: Access, target: Target, everyone: Sequence[Json]) -> Json | None:
    local = get_local_swarm_info(access, target)
    if local is not None and local.state != "locked":  # a locked one knows no id of its own
        return None if nodes.identity_owner(everyone, local, "", target=target) else nodes.find(everyone, local.node_id)
    return next((node for node in everyone if nodes.belongs_to(node, target)), None)


def _await_back(swarm: Swarm, target: Target, node_id: str, key: str, limit: Deadline) -> None:
    reason = ""

    def back() -> bool | None:
        nonlocal reason
        reason = _not_back(swarm, target, node_id, key)
        return None if reason else True

    if limit.poll(back, 0.2) is None:
        raise SwarmError(
            "waiting for the node to come back",
            target=str(target),
            cause=f"it is not ready after {limit.seconds:.0f} s, and stays drained: {reason}",
            hint="Check `systemctl status docker` there, then run this again.",
        )


def _not_back(swarm: Swarm, target: Target, node_id: str, key: str) -> str:
    """Why the node is not ready yet; "" once it is. Unlocks a locked engine."""
    try:
        local = local_swarm(swarm.access.engine(target).info())
    except OperationError as error:
        return f"its engine does not answer ({_first_line(error)})"
    if local.state == "locked":
        autolock.unlock(swarm.access, target, key)
    if local.state != "active" or local.error:
        return f"its engine's swarm state is {local.state}" + (f" ({local.error})" if local.error else "")
    try:
        node = nodes.find(swarm.manager(swarm.deadline(1)).engine.nodes(), node_id)
    except OperationError as error:
        return f"no manager answers ({_first_line(error)})"
    if node is None:
        return f"the swarm no longer lists node {node_id}"
    if not nodes.is_ready(node):
        return f"the swarm lists it as {nodes.state_of(node)}"
    return "the leader does not reach this manager" if nodes.in_raft(node) and not nodes.reachable(node) else ""


def _first_line(error: OperationError) -> str:
    return error.cause.partition("\n")[0] or error.action


def _availability(value: str) -> Any:
    def change(spec: dict[str, Any]) -> None:
        # A person may have drained it meanwhile.
        labels.write(spec, spec.get("Labels") or {}, value)

    return change
