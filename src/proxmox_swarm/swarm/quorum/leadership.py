"""Nodes register and ask for certificates only while the leader stays who it is.

A manager that has not heard of a new leader yet passes requests on to the former one, which passes them on once more; the
leader then takes the first manager for the one who asked, and a node may get a certificate in that manager's name (swarmkit's
raft proxy, see docs/troubleshooting.md). So what may change the leader excludes, on this machine, what makes a
worker register again, and gives way only when every manager has heard of the new leader.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, suppress

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Manager, Swarm

#: A new leader tells all others with its first heartbeat, after a second; a busy machine is late.
SETTLED = 5.0
ELECTION_TIMEOUT = 60.0


def may_change(swarm: Swarm, purpose: str) -> AbstractContextManager[None]:
    """The exclusive lock for what may change the leader: a manager's absence, a demotion. Raises LockBusy."""
    return cluster_lock(_name(swarm.id), purpose, swarm.clock)


def stays(swarm: Swarm, purpose: str) -> AbstractContextManager[None]:
    """The shared lock for what makes a worker register again: a restart or a join. Raises LockBusy."""
    return cluster_lock(_name(swarm.id), purpose, swarm.clock, shared=True)


def leader_of(everyone: list[Json]) -> str:
    """The leader's id, "" where there is none."""
    return next((node["ID"] for node in everyone if (node.get("ManagerStatus") or {}).get("Leader")), "")


def address_of_leader(swarm: Swarm) -> str:
    """Where the leader is, "" where there is none. Raises NoManager, EngineError."""
    limit = swarm.deadline(ELECTION_TIMEOUT)
    everyone = nodes.list_nodes(swarm.manager(limit).engine, limit)
    return next((nodes.address_of(node) for node in everyone if node["ID"] == leader_of(everyone)), "")


def settle(engine: EngineApi, former: str, clock: Clock) -> None:
    """Where the leader is not ``former`` any more, wait until it has been the same for some seconds. Raises nothing."""
    limit = Deadline.after(ELECTION_TIMEOUT, clock)
    with suppress(OperationError):
        seen, since = leader_of(nodes.list_nodes(engine, limit)), clock.now()
        while seen != former and clock.now() - since < SETTLED and not limit.over:
            clock.sleep(0.5)
            now = leader_of(nodes.list_nodes(engine, limit))
            if now != seen:
                seen, since, former = now, clock.now(), ""


def step_down(swarm: Swarm, target: Target, node_id: str) -> str:
    """Stop the engine of the leader, and wait until the others have another one; its id.

    An engine that is back before the others have noticed gets what they pass on to their leader, and keeps it until there is
    a new one, to which it passes it on. Raises HostError, and NoManager if the others elect no leader: it is then restarted.
    """
    swarm.access.stop_engine(target)

    def elsewhere() -> Manager | None:
        try:
            manager = swarm.manager(swarm.deadline(1))
            return manager if leader_of(manager.engine.nodes()) not in ("", node_id) else None
        except OperationError:
            return None

    found = swarm.deadline(ELECTION_TIMEOUT).poll(elsewhere, 0.5)
    if found is None:
        swarm.access.start_engine(target)
        raise NoManager(
            "moving the leadership to another manager",
            target=str(target),
            cause=f"the other managers did not elect a leader in {ELECTION_TIMEOUT:.0f} s",
            hint="Check that 2377/tcp is open between them, then run this again. dockerd on this node was restarted; nothing "
            "else was changed.",
        )
    settle(found.engine, node_id, swarm.clock)
    return leader_of(nodes.list_nodes(found.engine, swarm.deadline(ELECTION_TIMEOUT)))


def _name(cluster_id: str) -> str:
    return f"leader of {cluster_id}"
