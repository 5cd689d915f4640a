"""The :class:`Swarm` handle, and the search for a manager that can serve requests."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import cast

from proxmox_swarm.common import manual, outage
from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_as_completed
from proxmox_swarm.swarm.engine.relay import Relay

#: Seconds to wait for the most recently used manager before also querying the others.
HEAD_START = 1.5
#: Seconds for each search for a replacement when a manager fails during an operation.
FAILOVER_TIMEOUT = 2.0
REFRESH_AGE = 1.0
INACTIVE = "not in a swarm"
#: The reason given for the node that :meth:`Swarm.manager` was asked to avoid.
AVOIDED = "skipped, because it is the node being changed"


@dataclass(frozen=True)
class Manager:
    """A manager that responds and has a leader to forward requests to.

    If this manager fails, ``engine`` switches to another manager for the next call: see :class:`Relay`.
    """

    target: Target
    engine: EngineApi
    local: LocalSwarm

    @property
    def address(self) -> str:
        """The address through which other nodes join."""
        return self.local.node_address or self.target.address


@dataclass(frozen=True)
class Swarm:
    """A handle for a swarm: the managers to contact, the cluster id, and the means of access to nodes."""

    managers: Sequence[Target]
    id: str
    access: Access = SSH
    #: The seconds for which a manager and a snapshot that another thread found may be reused; see :meth:`for_refresh`.
    max_age: float = 0.0

    @property
    def clock(self) -> Clock:
        """The clock that all deadlines use."""
        return self.access.clock

    def deadline(self, seconds: float) -> Deadline:
        """Return a deadline that starts now."""
        return Deadline.after(seconds, self.clock)

    def through(self, managers: Sequence[Target]) -> Swarm:
        """Return a handle for the same swarm that contacts the given managers instead."""
        return replace(self, managers=managers)

    def for_refresh(self) -> Swarm:
        """Return a handle for one of the many reads of a refresh, which would otherwise all repeat the same requests."""
        return replace(self, max_age=REFRESH_AGE)

    def login_of(self, node: Node) -> Target | None:
        """Return the SSH target of a manager, or of another node whose host key is pinned on this computer."""
        return nodes.target_of(node, self.managers) or _from_known_hosts(node.address, self.managers)

    def manager(self, deadline: Deadline, *, avoid: str = "") -> Manager:
        """Return a working manager other than the node with id ``avoid``, trying the most recently used one first.

        Waits for a leader election until the deadline. Also tries the managers that the swarm itself lists, if their
        host keys are pinned. Raises NoManager with the reason for each manager.
        """
        targets = list(dict.fromkeys(self.managers))
        outage.LINK.expect((target.address, target.port) for target in targets)  # or a failover would wait for the link

        def next_engine() -> EngineApi:
            return _search(self.access, targets, self.id, self.deadline(FAILOVER_TIMEOUT), avoid).engine

        key = (self.access, self.id, avoid)
        at, found = _recent.get(key, (0.0, None)) if self.max_age else (0.0, None)
        if found is None or self.clock.now() - at > self.max_age:
            found = _search(self.access, targets, self.id, deadline, avoid)
            _recent.update({key: (self.clock.now(), found)} if self.max_age else {})
        return replace(found, engine=cast(EngineApi, Relay(found.engine, next_engine)))


@dataclass(frozen=True)
class _Unavailable:
    reason: str
    transient: bool = False
    follow: tuple[str, ...] = ()


_last: dict[str, Target] = {}
_recent: dict[object, tuple[float, Manager]] = {}
_last_lock = threading.Lock()


def remember(cluster_id: str, target: Target) -> None:
    """Record the manager that later searches for this cluster try first."""
    with _last_lock:
        _last[cluster_id] = target


def _search(access: Access, targets: list[Target], cluster_id: str, deadline: Deadline, avoid: str) -> Manager:
    """Search for a manager as :meth:`Swarm.manager` describes. Newly discovered managers are added to ``targets``."""
    with _last_lock:
        last = _last.get(cluster_id)
    if last in targets:
        targets.sort(key=lambda target: target != last)
    followed: set[str] = {target.address for target in targets}
    pause = 0.1
    while True:
        reasons_by_node: dict[str, str] = {}
        transient = False
        leads: set[str] = set()
        for target, result in map_as_completed(
            lambda t: _probe(access, t, cluster_id, avoid), targets, head_start=HEAD_START
        ):
            if isinstance(result, Manager):
                remember(cluster_id, target)
                return result
            reasons_by_node[str(target)] = result.reason
            transient = transient or result.transient
            leads.update(result.follow)
        discovered = [t for address in leads - followed if (t := _from_known_hosts(address, targets)) is not None]
        followed |= leads
        targets += discovered
        if not discovered:
            if not transient or deadline.over:
                break
            deadline.clock.sleep(min(pause, max(deadline.left, 0.01)))
            pause = min(pause * 2, 1.0)
    raise NoManager(
        f"looking for a manager of swarm {cluster_id}",
        cause="; ".join(f"{where}: {reason}" for where, reason in reasons_by_node.items())
        or "no other manager is declared",
        hint=_hint(list(reasons_by_node.values()), alone=len(reasons_by_node) == 1 and not leads)
        + (f" The swarm lists its managers at {', '.join(sorted(leads))}." if leads else ""),
    )


def _hint(reasons: Sequence[str], *, alone: bool) -> str:
    if outage.LINK.is_lost:
        return outage.HINT
    if any(reason.startswith("locked") for reason in reasons):
        return "Unlock the managers with `proxmox-swarm unlock`, then run this command again."
    if reasons and all(reason == INACTIVE for reason in reasons):
        page = manual.page("disaster-recovery#all-managers-lost")
        return f"No manager has the swarm's Raft state. Restore a backup: see {page}."
    if alone:
        return "Bring that manager back online (`proxmox-swarm status` shows how), then run this command again."
    return "Bring a majority of the managers back online, then run this command again."


def _probe(access: Access, target: Target, cluster_id: str, avoid: str) -> Manager | _Unavailable:
    engine = access.engine(target)
    try:
        local = engine.info()
    except OperationError as error:
        return _Unavailable(error.cause.partition("\n")[0] or error.action)
    if local.state == "inactive":
        return _Unavailable(INACTIVE)
    if local.state in ("pending", "error", "locked"):
        return _Unavailable(
            f"{local.state} {local.error}".strip(), transient=local.state == "pending", follow=local.managers
        )
    if not local.control:
        return _Unavailable("not a manager", follow=local.managers)
    if local.error:
        return _Unavailable(local.error, transient=True, follow=local.managers)
    if local.cluster_id != cluster_id:
        return _Unavailable(f"in another swarm, {local.cluster_id}")
    if local.node_id and local.node_id == avoid:
        return _Unavailable(AVOIDED, follow=local.managers)
    return Manager(target, engine, local)


def _from_known_hosts(address: str, declared: Sequence[Target]) -> Target | None:
    """Return a target for an undeclared manager, or None unless its host key is pinned (no trust on first use)."""
    # Imported lazily to keep previews fast: see ssh_access.py.
    from proxmox_swarm.host.ssh.credentials import known_hosts
    from proxmox_swarm.host.ssh.pinned import pinned_key

    key = pinned_key(known_hosts(), address) if declared else None
    return Target(address, address, declared[0].user, key) if key else None
