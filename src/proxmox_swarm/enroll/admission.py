"""Exchange one-time codes for join tokens, and rotate each token once its hosts have joined."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.enroll.codes import Codes
from proxmox_swarm.swarm.cluster.rotation import rotate_token
from proxmox_swarm.swarm.cluster.tokens import join_token
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.membership.member import Role
from proxmox_swarm.swarm.quorum.majority import quorum_of

#: Seconds that a host has to join with its token.
JOIN_TIMEOUT = 120.0
#: Seconds to fetch a token. After that the host may have stopped waiting, so its code must stay unused.
ANSWER_TIMEOUT = 15.0
#: Seconds that the server keeps running after the codes expire, so that late hosts get a clear error.
AFTER_EXPIRY = 60.0


class Busy(Exception):
    """The server cannot issue a token at the moment. The code stays valid."""


@dataclass(frozen=True)
class Host:
    """The details that an enrolling host reports about itself."""

    hostname: str
    address: str
    can_become_manager: bool

    def __str__(self) -> str:
        return f"{self.hostname} ({self.address})"


@dataclass(frozen=True)
class Grant:
    """The role, token, CA digest and manager addresses that a host needs to join."""

    role: Role
    token: str = field(repr=False)
    ca_digest: str
    managers: tuple[str, ...]


@dataclass(frozen=True)
class _Join:
    """A host that has a token. ``earlier`` are the ids of the nodes that existed before."""

    host: Host
    role: Role
    earlier: frozenset[str]
    limit: Deadline


class Admission:
    """Admits hosts as managers until the swarm has ``managers`` of them, then as workers. Thread-safe."""

    def __init__(self, swarm: Swarm, codes: Codes, managers: int, report: Callable[[str, str], None]) -> None:
        self.codes, self.report = codes, report
        #: The ids of the nodes that joined.
        self.joined: list[str] = []
        self._swarm, self._managers = swarm, managers
        self._lock = threading.Lock()
        self._joining: list[_Join] = []
        #: The roles whose current token has been sent to a host.
        self._exposed: set[Role] = set()
        self._closed = False
        self._last_error = ""

    @property
    def finished(self) -> bool:
        """Whether no host is joining and all codes are used or expired."""
        late = self._swarm.clock.now() >= self.codes.expiry.at + AFTER_EXPIRY
        return (late or not self.codes.unused) and not self._joining

    def admit(self, text: str, host: Host) -> Grant:
        """Redeem a one-time code and return the host's grant. Raises CodeRefused, Busy, OperationError."""
        deadline = self._swarm.deadline(ANSWER_TIMEOUT)
        if not self._lock.acquire(timeout=ANSWER_TIMEOUT):
            raise Busy("the server is waiting for the swarm")
        try:
            code = self.codes.valid(text)
            if self._closed:
                raise Busy("the server is stopping")
            engine = self._swarm.manager(deadline).engine
            all_nodes = nodes.list_nodes(engine, deadline)
            role = self._role(all_nodes) if code.role == "manager" and host.can_become_manager else "worker"
            token = join_token(engine, role, deadline)
            if deadline.over:
                raise Busy("the swarm is responding too slowly")
            earlier = frozenset(node.id for node in all_nodes)
            self._joining.append(_Join(host, role, earlier, self._swarm.deadline(JOIN_TIMEOUT)))
            self._exposed.add(role)
            code.used = True
        finally:
            self._lock.release()
        note = "" if role == code.role else ", as " + self._worker_reason(host)
        self.report("admitted", f"{host} with code {code.number}: {role}{note}")
        # The engine tries only the first address, so put the leader first.
        reachable = sorted((n for n in all_nodes if n.is_reachable_manager), key=lambda n: not n.is_leader)
        return Grant(role, token, token.split("-")[-2], tuple(node.raft_address for node in reachable))

    def settle(self) -> None:
        """Record completed joins and rotate the tokens that are no longer needed. The next call retries a failure."""
        with self._lock:
            try:
                self._note_joins()
                self._rotate(self._exposed - {join.role for join in self._joining})
                self._last_error = ""
            except OperationError as error:
                if str(error) != self._last_error:
                    self.report("retrying", str(error))
                self._last_error = str(error)

    def close(self) -> None:
        """Stop admitting hosts, and rotate every token that was sent to a host. Raises CommandError."""
        with self._lock:
            self._closed = True
            try:
                self._rotate(self._exposed)
            except OperationError as error:
                commands = " and ".join(
                    f"`docker swarm join-token -q --rotate {role}`" for role in sorted(self._exposed)
                )
                raise CommandError(
                    f"a join token that was sent to hosts is still valid. Run {commands} on a manager", str(error)
                ) from error

    def _role(self, all_nodes: list[Node]) -> Role:
        if quorum_of(all_nodes).managers >= self._managers:
            return "worker"
        # Raft adds one member at a time, and this host's role depends on whether the other join succeeds.
        if other := next((join for join in self._joining if join.role == "manager"), None):
            raise Busy(f"{other.host.hostname} is joining as a manager")
        return "manager"

    def _worker_reason(self, host: Host) -> str:
        managers = counted(self._managers, "manager")
        return f"the swarm has {managers}" if host.can_become_manager else "CAN_BECOME_MANAGER is false"

    def _note_joins(self) -> None:
        if not self._joining:
            return
        try:
            deadline = self._swarm.deadline(ANSWER_TIMEOUT)
            all_nodes = nodes.list_nodes(self._swarm.manager(deadline).engine, deadline)
            for join in list(self._joining):
                if node := self._node_of(join, all_nodes):
                    self.joined.append(node.id)
                    self._joining.remove(join)
                    self.report("joined", f"{join.host} as {join.role}, node {node.id}")
        finally:
            for join in [join for join in self._joining if join.limit.over]:
                self._joining.remove(join)
                self.report("missing", f"{join.host} did not join in {JOIN_TIMEOUT:.0f} s, and needs a new code")

    def _node_of(self, join: _Join, all_nodes: list[Node]) -> Node | None:
        """Find a joining host's node by address, else by host name, because NAT can change a worker's address."""
        new = [
            node
            for node in all_nodes
            if node.id not in {*join.earlier, *self.joined}
            and node.role == join.role
            and node.is_ready
            and (join.role == "worker" or node.is_reachable_manager)
        ]
        # Hosts from one image often share a host name.
        others = {other.host.address for other in self._joining}
        named = [n for n in new if n.hostname == join.host.hostname and n.address not in others]
        return next((node for node in new if node.address == join.host.address), named[0] if named else None)

    def _rotate(self, roles: set[Role]) -> None:
        for role in sorted(roles):
            rotate_token(self._swarm, role)
            self._exposed.discard(role)
            self.report("rotated", f"the join token of {role}s")
