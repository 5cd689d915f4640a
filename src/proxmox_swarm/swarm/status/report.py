"""The verdict on a swarm: healthy ("whole"), degraded, or without quorum; what is wrong, and what is worth knowing.

Judged from what :mod:`proxmox_swarm.swarm.status.collect` has seen. Pure functions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from proxmox_swarm.host.facts import Disk
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.quorum.majority import Quorum, majority
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.inventory import NodeEntry

GIB = 1 << 30
#: A disk is short of room with less than this part of it free, and less than this many bytes.
SHORT_PART = 0.10
SHORT_BYTES = 5 * GIB
#: A node renews its certificate at a random moment between 50 and 80 % of its life, and from then on tries again all the
#: time (swarmkit ca/config.go, ca/renewer.go). With less than this part left it has been trying in vain.
OVERDUE = 0.15

Verdict = Literal["whole", "degraded", "no-quorum", "unknown"]
#: What is wrong, the most urgent first: no leader; a machine that does not answer; one whose engine does not; a locked
#: engine; a node that is not in the swarm as it should be; a certificate not renewed; a disk nearly full or not mounted; a
#: service that is not healthy; an enrolled manager that is unreachable; a member that this stack does not manage; a node
#: that is not as declared.
Kind = Literal[
    "quorum",
    "machine",
    "engine",
    "locked",
    "member",
    "certificate",
    "disk",
    "service",
    "enrolled",
    "undeclared",
    "drifted",
]


_UNDECLARED = {"ghost": "stale", "undeclared": "not declared", "enrolled": "enrolled"}


@dataclass(frozen=True)
class NodeCertificate:
    """``cluster_id`` is the swarm it is for; times in seconds since 1970, ``now`` by the clock of its host."""

    cluster_id: str
    not_before: float
    not_after: float
    now: float

    @property
    def left(self) -> float:
        """Seconds until it expires, negative afterwards."""
        return self.not_after - self.now

    @property
    def expired(self) -> bool:
        """Whether no other node accepts it any more."""
        return self.left <= 0

    @property
    def overdue(self) -> bool:
        """Whether it should have been renewed."""
        return self.left < OVERDUE * (self.not_after - self.not_before)


@dataclass(frozen=True)
class DeclaredNode:
    """A node as settings have it: on Proxmox VE host ``host`` as machine ``vm_id``, None where that is not ours.

    ``target`` is None where no host key is known, since it was never brought up. At ``mounts`` it has disks of their own.
    ``node_id`` is its id in the swarm as it was last recorded, "" where it was not.
    """

    name: str
    address: str
    host: str
    vm_id: int | None
    role: Literal["manager", "worker"]
    availability: Literal["active", "pause", "drain"]
    labels: dict[str, str]
    target: Target | None
    mounts: tuple[str, ...] = ()
    #: it was a member before it was declared: labels besides the declared ones are its own
    adopted: bool = False
    node_id: str = ""
    #: the host name that an adopted node had when it was first seen
    imported_as: str = ""
    #: the address in the settings, where `up` has not given it to the node yet
    new_address: str = ""
    may_be_offline: bool = False


@dataclass(frozen=True)
class NodeStatus:
    """One node: ``declared`` is None for a member that is not declared, ``entry`` where no manager lists it.

    ``verdict`` is that of a member, besides ``undeclared``, ``enrolled``, ``ghost`` (an earlier machine's, at a declared
    address), ``absent`` (never created), ``offline`` (a worker that may be),
    ``leaderless`` (its engine is in the swarm, no manager could say more) and
    ``twin`` (two engines have one node identity, and nothing tells whose it is).
    ``engine`` is the engine's own word for its place in a swarm, "" where it did not answer; ``answers`` says whether the
    host did. ``unit`` is systemd's word for dockerd there, "" if unknown, and ``dockerd_said`` the last line of one that
    fails to start. ``power`` is Proxmox VE's word for the machine
    (running, stopped, absent), "" where it was not asked.
    """

    name: str
    address: str
    role: str
    declared: DeclaredNode | None
    entry: NodeEntry | None
    verdict: str
    detail: str
    engine: str = ""
    answers: bool = False
    drain_reason: str | None = None
    certificate: NodeCertificate | None = None
    disks: tuple[Disk, ...] = ()
    power: str = ""
    unit: str = ""
    dockerd_said: str = ""

    @property
    def state(self) -> str:
        """Its state in a few words."""
        if self.entry is None or self.verdict == "offline":
            return self.verdict
        words = [self.entry.state, self.entry.availability if self.entry.availability != "active" else ""]
        words.append("leader" if self.entry.leader else self.entry.reachability)
        words.append("" if self.drain_reason is None else f"by hand: {self.drain_reason}")
        said = " ".join(filter(None, words))
        if self.declared is None:
            return f"{said}, {_UNDECLARED[self.verdict]}"
        # What it says itself, where that is more than what the swarm says.
        if self.verdict in ("ok", "not_ready") or (self.verdict == "unreachable" and self.entry.state != "ready"):
            return said
        return f"{said}, {'does not answer' if self.verdict == 'unreachable' else self.verdict}"

    @property
    def labels(self) -> dict[str, str]:
        """Its labels in the swarm."""
        return self.entry.labels if self.entry is not None else {}


@dataclass(frozen=True)
class Problem:
    """Something that is wrong: what kind, with whom (a node's or a service's name), and in words."""

    kind: Kind
    subject: str
    text: str

    def __str__(self) -> str:
        """As a line of a report."""
        return f"{self.kind:<12}{self.subject + ': ' if self.subject else ''}{self.text}"


@dataclass(frozen=True)
class Status:
    """All that was collected. ``quorum``, ``services`` and ``ca_rotation`` are None without an answer from a manager.

    ``uneven`` are the services whose tasks could be spread better. ``why`` is what kept us from a manager. ``took`` seconds
    it took. ``down`` are the stacks that `stacks down` removed; ``warnings`` say what of the declaration could not be read.
    ``unconfirmed``: the settings or the state are among that, so finding no problem does not prove that there is none.
    """

    cluster_id: str
    nodes: tuple[NodeStatus, ...]
    quorum: Quorum | None
    services: tuple[ServiceStatus, ...] | None
    ca_rotation: bool | None
    uneven: tuple[str, ...] = ()
    why: str = ""
    took: float = 0.0
    down: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    unconfirmed: bool = False
    #: Without a quorum: the addresses of the managers that are not declared, such as enrolled ones.
    other_managers: tuple[str, ...] = ()

    @property
    def silent(self) -> tuple[NodeStatus, ...]:
        """The declared nodes whose machine did not answer."""
        return tuple(node for node in self.nodes if node.declared is not None and _kind(node) == "machine")

    @property
    def offline(self) -> list[str]:
        """The names of the workers that may be offline, and are."""
        return [node.name for node in self.nodes if node.verdict == "offline"]

    @property
    def enrolled(self) -> list[str]:
        """The names of the enrolled hosts that the settings do not have."""
        return [node.name for node in self.nodes if node.verdict == "enrolled"]

    def with_power(self, power: Mapping[str, str]) -> Status:
        """The same with what Proxmox VE says of machines, by node.

        A manager whose machine does not run is not reachable, whatever the leader believes for some more seconds.
        """
        seen = tuple(replace(n, power=power.get(n.name, "") if n.declared else "") for n in self.nodes)
        believed = [n for n in seen if n.entry is not None and n.entry.reachability == "reachable"]
        off = sum(n.power in ("stopped", "absent") for n in believed)
        quorum = self.quorum and replace(self.quorum, reachable=self.quorum.reachable - off)
        return replace(self, nodes=seen, quorum=quorum)

    @property
    def verdict(self) -> Verdict:
        """The verdict."""
        if self.quorum is None or self.quorum.margin < 0:
            return "no-quorum"
        if self.problems:
            return "degraded"
        return "unknown" if self.unconfirmed else "whole"

    @property
    def managers(self) -> str:
        """The managers in a few words."""
        if self.quorum is not None:
            spare = self.quorum.tolerance if self.quorum.margin >= 0 else f"{majority(self.quorum.managers)} needed"
            return f"managers {self.quorum.reachable} of {self.quorum.managers}, {spare}"
        declared = [n for n in self.nodes if n.declared is not None and n.role == "manager"]
        answering = sum(n.engine == "active" for n in declared)
        others = f", others are at {', '.join(self.other_managers)}" if self.other_managers else ""
        needed = majority(len(declared) + len(self.other_managers))
        return f"{answering} of {len(declared)} declared managers answer{others}, {needed} needed"

    @property
    def summary(self) -> str:
        """The rest of the verdict's line."""
        if self.verdict == "no-quorum":
            if not any(n.answers or n.entry is not None for n in self.nodes):
                return f"{self.managers}; no node answers, so services may be down"
            return f"{self.managers}; no changes are possible, running tasks keep running"
        declared = [n for n in self.nodes if n.declared is not None]
        parts = [self.managers, f"nodes {sum(n.verdict == 'ok' for n in declared)} of {len(declared)} ok"]
        if self.offline:
            parts[-1] += f", {len(self.offline)} offline"
        if self.services is not None:
            parts.append(f"services {sum(s.whole for s in self.services)} of {len(self.services)} healthy")
        return "; ".join(parts)

    @property
    def leader(self) -> str:
        """The leader's name, "" where none is known."""
        return next((n.name for n in self.nodes if n.entry is not None and n.entry.leader), "")

    @property
    def problems(self) -> tuple[Problem, ...]:
        """What is wrong, the most urgent first."""
        found = [*self._quorum(), *(p for n in self.nodes for p in _of_node(n)), *_of_services(self.services or ())]
        order = list(Kind.__args__)  # type: ignore[attr-defined]
        return tuple(sorted(found, key=lambda problem: order.index(problem.kind)))

    @property
    def notes(self) -> tuple[str, ...]:
        """What is worth knowing and no fault."""
        found = [f"{n.name} is drained by hand: {n.drain_reason}" for n in self.nodes if n.drain_reason is not None]
        found += [f"{n.name} is offline: {n.detail}" for n in self.nodes if n.verdict == "offline"]
        found += [f"stack {name} is down until the next `up`" for name in self.down]
        found += [f"{service.name}: {service.note}" for service in self.services or () if service.note]
        if self.enrolled:
            found.append(f"enrolled, and left alone by `up` until `enroll adopt`: {', '.join(self.enrolled)}")
        if self.ca_rotation:
            found.append("a CA rotation is in progress until every node has its new certificate")
        if self.uneven:
            found.append(f"not spread evenly over the nodes: {', '.join(self.uneven)}")
        dated = [n for n in self.nodes if n.certificate is not None]
        if dated:
            first = min(dated, key=lambda n: n.certificate.not_after if n.certificate else 0)
            if first.certificate is not None and not first.certificate.overdue:
                found.append(
                    f"the first certificate to expire is {first.name}'s, in {in_words(first.certificate.left)}"
                )
        return tuple(found)

    def _quorum(self) -> Iterator[Problem]:
        if self.quorum is None:
            yield Problem("quorum", "", self.why)
        elif self.quorum.margin < 0:
            yield Problem("quorum", "", str(self.quorum))


def in_words(seconds: float) -> str:
    """A time to come, roughly."""
    for unit, size in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} seconds"


def is_short(disk: Disk) -> bool:
    """Whether there is too little room on a disk."""
    return disk.mounted and disk.free < SHORT_PART * disk.size and disk.free < SHORT_BYTES


def _of_node(node: NodeStatus) -> Iterator[Problem]:
    if node.verdict == "enrolled":
        # A worker may be switched off. A manager counts in the quorum.
        if node.entry is not None and node.entry.reachability not in ("", "reachable"):
            yield Problem("enrolled", node.name, f"the manager at {node.address} is {node.entry.reachability}")
        return
    if node.declared is None:
        state = f"{node.entry.state} {node.entry.reachability}".strip() if node.entry is not None else ""
        text = f"{node.detail}: {node.role} at {node.address}, {state}"
        yield Problem("member" if node.verdict == "ghost" else "undeclared", node.name, text)
        return
    if node.verdict not in ("ok", "leaderless", "offline"):
        more = f"; its machine is {node.power}" if node.power else ""
        if node.verdict == "unreachable" and (node.unit == "failed" or node.dockerd_said):
            more += "; its dockerd fails to start" + (f': "{node.dockerd_said}"' if node.dockerd_said else "")
        yield Problem(_kind(node), node.name, f"{node.verdict}: {node.detail}{more}")
    if node.certificate is not None and node.certificate.overdue:
        left = f"expires in {in_words(node.certificate.left)}" if not node.certificate.expired else "HAS EXPIRED"
        yield Problem("certificate", node.name, f"its node certificate {left} and was not renewed in time")
    for disk in node.disks:
        if not disk.mounted:
            yield Problem("disk", node.name, f"no disk is mounted at {disk.path}: data would go to the system disk")
        elif is_short(disk):
            part = 100 * disk.free / disk.size
            yield Problem("disk", node.name, f"{disk.free / GIB:.1f} GiB ({part:.0f} %) free at {disk.path}")


def _kind(node: NodeStatus) -> Kind:
    if node.verdict == "unreachable":
        return "engine" if node.answers else "machine"
    if node.verdict == "locked":
        return "locked"
    return "drifted" if node.verdict == "drifted" else "member"


def _of_services(services: Sequence[ServiceStatus]) -> Iterator[Problem]:
    for service in services:
        if not service.whole:
            yield Problem("service", service.name, f"{service.progress}: {service.reason}")
