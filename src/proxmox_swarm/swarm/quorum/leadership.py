"""Keep leader changes apart from node registrations and certificate requests.

A manager that does not know the new leader yet forwards requests to the former leader, which forwards them again. The
leader then treats the first manager as the requester, so a node can receive a certificate in that manager's name
(swarmkit's Raft proxy, see docs/troubleshooting.md). Operations that may change the leader therefore take an exclusive
lock on this machine, and keep it until every manager knows the new leader. Operations that make a worker register
share that lock.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, suppress

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node

#: Seconds for all managers to learn of a new leader. Its first heartbeat takes one second, or more on a busy machine.
SETTLE_TIME = 5.0
#: Seconds for the managers to elect a new leader after the old one stops.
NEW_LEADER_TIMEOUT = 60.0


def lock_for_leader_change(swarm: Swarm, purpose: str) -> AbstractContextManager[None]:
    """Return the exclusive lock for operations that may change the leader: manager downtime or a demotion.

    Raises LockBusy.
    """
    return cluster_lock(_lock_name(swarm.id), purpose, swarm.clock)


def lock_stable_leader(swarm: Swarm, purpose: str) -> AbstractContextManager[None]:
    """Return the shared lock for operations that make a worker register: a restart or a join. Raises LockBusy."""
    return cluster_lock(_lock_name(swarm.id), purpose, swarm.clock, shared=True)


def leader_of(all_nodes: list[Node]) -> str:
    """Return the leader's node id, or "" if there is no leader."""
    return next((node.id for node in all_nodes if node.is_leader), "")


def address_of_leader(swarm: Swarm) -> str:
    """Return the leader's address, or "" if there is no leader. Raises NoManager, EngineError."""
    deadline = swarm.deadline(NEW_LEADER_TIMEOUT)
    all_nodes = nodes.list_nodes(swarm.manager(deadline).engine, deadline)
    return next((node.address for node in all_nodes if node.is_leader), "")


def settle(engine: EngineApi, former: str, clock: Clock) -> None:
    """If the leader is no longer node ``former``, wait until the new leader has been stable for a while. Never raises."""
    deadline = Deadline.after(NEW_LEADER_TIMEOUT, clock)
    with suppress(OperationError):
        leader, since = leader_of(nodes.list_nodes(engine, deadline)), clock.now()
        while leader != former and clock.now() - since < SETTLE_TIME and not deadline.over:
            clock.sleep(0.5)
            current = leader_of(nodes.list_nodes(engine, deadline))
            if current != leader:
                leader, since, former = current, clock.now(), ""


def step_down(swarm: Swarm, target: Target, node_id: str) -> str:
    """Stop the leader's engine, wait until the other managers elect a new leader, and return the new leader's id.

    If the engine restarted before the election, it would receive requests meant for the leader and later forward them a
    second time. Raises HostError. Raises NoManager, after starting the engine again, if no leader is elected.
    """
    swarm.access.stop_engine(target)

    def manager_with_new_leader() -> Manager | None:
        try:
            manager = swarm.manager(swarm.deadline(1))
            return manager if leader_of(manager.engine.nodes()) not in ("", node_id) else None
        except OperationError:
            return None

    found = swarm.deadline(NEW_LEADER_TIMEOUT).poll(manager_with_new_leader, 0.5)
    if found is None:
        swarm.access.start_engine(target)
        raise NoManager(
            "moving the leadership to another manager",
            target=str(target),
            cause=f"the other managers did not elect a leader within {NEW_LEADER_TIMEOUT:.0f} s",
            hint="Check that 2377/tcp is open between the managers, then run this command again. dockerd on this node "
            "was restarted; nothing else was changed.",
        )
    settle(found.engine, node_id, swarm.clock)
    return leader_of(nodes.list_nodes(found.engine, swarm.deadline(NEW_LEADER_TIMEOUT)))


def _lock_name(cluster_id: str) -> str:
    return f"leader of {cluster_id}"
