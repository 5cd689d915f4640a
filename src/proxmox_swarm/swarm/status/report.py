"""Evaluate a swarm's status: the verdict (healthy, which is "whole", degraded, or no quorum), problems and notes.

The input comes from :mod:`proxmox_swarm.swarm.status.collect`. Pure functions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from proxmox_swarm.common import hints
from proxmox_swarm.common.plural import counted, format_duration
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.facts import Disk
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.quorum.majority import Quorum, majority
from proxmox_swarm.swarm.services.rollout.data_problem import Remedy
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

GIB = 1 << 30
#: A disk is low on space if its free space is below both this fraction and this number of bytes.
LOW_SPACE_FRACTION = 0.10
LOW_SPACE_BYTES = 5 * GIB
#: A node renews its certificate at a random time between 50 and 80 % of its lifetime, and retries until it succeeds
#: (swarmkit ca/config.go, ca/renewer.go). If less than this fraction of the lifetime remains, renewal is failing.
OVERDUE_FRACTION = 0.15
#: The seconds by which two clocks may differ without a remark.
MAX_CLOCK_SKEW = 60

Verdict = Literal["whole", "degraded", "no-quorum", "unknown"]
#: The kinds of problem, the most urgent first: no leader; an unreachable machine; an unresponsive engine; a locked
#: engine; a node with broken membership; an overdue certificate; a nearly full or unmounted disk; a broken network;
#: an unhealthy service; a failing backup; an unreachable enrolled manager; an unmanaged node; a node that has drifted.
Kind = Literal[
    "quorum",
    "machine",
    "engine",
    "locked",
    "member",
    "certificate",
    "disk",
    "network",
    "service",
    "backup",
    "enrolled",
    "undeclared",
    "drifted",
]


_UNDECLARED = {"ghost": "stale", "undeclared": "not declared", "enrolled": "enrolled"}


@dataclass(frozen=True)
class NodeCertificate:
    """A node certificate for swarm ``cluster_id``. Times are Unix timestamps; ``now`` is from the node's clock."""

    cluster_id: str
    not_before: float
    not_after: float
    now: float

    @property
    def left(self) -> float:
        """The seconds until the certificate expires; negative once it has expired."""
        return self.not_after - self.now

    @property
    def expired(self) -> bool:
        """Whether the certificate has expired, so that other nodes reject it."""
        return self.left <= 0

    @property
    def overdue(self) -> bool:
        """Whether the certificate should already have been renewed."""
        return self.left < OVERDUE_FRACTION * (self.not_after - self.not_before)


@dataclass(frozen=True)
class ExpectedNode:
    """A node that the swarm should have: VM ``vm_id`` on Proxmox VE host ``host``. An unmanaged machine has no id.

    ``target`` is None if no host key is known, because the node was never created. ``mounts`` are the mount points of
    its separate disks. ``node_id`` is the last recorded swarm node id, or "" if none was recorded.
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
    #: Whether the node was a member before it was declared. Its undeclared labels are then not drift.
    adopted: bool = False
    node_id: str = ""
    #: The original host name of an adopted node.
    imported_as: str = ""
    #: The address in the settings, if `up` has not applied it to the node yet.
    new_address: str = ""
    may_be_offline: bool = False


@dataclass(frozen=True)
class NodeStatus:
    """The status of one node. ``declared`` is None for an undeclared member; ``entry`` is None if no manager lists it.

    ``verdict`` is a member verdict or one of: ``undeclared``, ``enrolled``, ``ghost`` (a stale node at a declared
    address), ``absent`` (never created), ``offline`` (a worker that is allowed to be offline), ``leaderless`` (the engine
    is in the swarm, but no manager responds) and ``twin`` (two engines share a node identity whose owner is unknown).

    ``engine`` is the swarm state that the engine reports, or "" if it did not respond. ``answers`` says whether the
    machine responded. ``unit`` is the state of dockerd's systemd unit, or "" if unknown. ``dockerd_said`` is the last
    log line of a dockerd that fails to start. ``power`` is the VM's state in Proxmox VE (running, stopped, absent), or
    "" if it was not queried.
    """

    name: str
    address: str
    role: str
    declared: ExpectedNode | None
    entry: Node | None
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
        """The node's state as short text for a table."""
        if self.entry is None or self.verdict == "offline":
            return self.verdict
        parts = [self.entry.state, self.entry.availability if self.entry.availability != "active" else ""]
        parts.append("leader" if self.entry.is_leader else self.entry.reachability)
        parts.append("" if self.drain_reason is None else f"by hand: {self.drain_reason}")
        text = " ".join(filter(None, parts))
        if self.declared is None:
            return f"{text}, {_UNDECLARED[self.verdict]}"
        # Add the verdict only if it says more than the swarm's own state.
        if self.verdict in ("ok", "not_ready") or (self.verdict == "unreachable" and not self.entry.is_ready):
            return text
        return f"{text}, {'does not answer' if self.verdict == 'unreachable' else self.verdict}"

    @property
    def labels(self) -> dict[str, str]:
        """The node's labels in the swarm, without the internal ones."""
        return homes.without_own_labels(self.entry.labels) if self.entry is not None else {}


@dataclass(frozen=True)
class Problem:
    """A problem in the swarm: its kind, the name of the affected node or service, and a description."""

    kind: Kind
    subject: str
    text: str
    remedy: Remedy | None = None

    def __str__(self) -> str:
        """Format the problem as a line of the report."""
        return f"{self.kind:<12}{self.subject + ': ' if self.subject else ''}{self.text}"


@dataclass(frozen=True)
class Status:
    """The collected status of a swarm. ``quorum``, ``services`` and ``ca_rotation`` are None if no manager responded.

    ``uneven`` are the services whose tasks are unevenly spread. ``why`` is the reason why no manager responded. ``took``
    is the collection time in seconds. ``down`` are the Docker stacks that `stacks down` removed. ``warnings`` name the
    parts of the declaration that could not be read. ``unconfirmed`` means that those parts include the settings or the
    state, so problems may have been missed.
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
    #: The addresses of undeclared managers, such as enrolled hosts. Set only if there is no quorum.
    other_managers: tuple[str, ...] = ()
    #: What the nodes' probes have found. The problems of services are also part of ``services``.
    probed: tuple[Problem, ...] = ()
    probe_notes: tuple[str, ...] = ()
    #: The services with a task that lacks its secrets or configs.
    lacking_files: tuple[str, ...] = ()
    #: The seconds by which the workstation's clock is ahead of the swarm's.
    clock_ahead: float = 0.0

    def on_node(self, stack: str, name: str, command: str) -> str:
        """Return the ``connect`` command that runs a command on a node, with sudo where its user needs that."""
        node = next((one.declared for one in self.nodes if one.name == name and one.declared), None)
        if node and node.target and node.target.user == "root":
            command = command.removeprefix("sudo ")
        elif node and (node.vm_id is None or node.adopted) and command.startswith("docker "):
            command = f"sudo {command}"  # Only the user of a VM that we created is known to be in the group `docker`.
        return f"{hints.command(stack, 'connect', name)} -- {command}"

    def advice(self, stack: str, remedy: Remedy) -> str:
        """Return a remedy's command, followed by its effect."""
        command = (
            self.on_node(stack, remedy.node, remedy.arguments)
            if remedy.node
            else hints.command(stack, remedy.arguments)
        )
        return printable(f"{command}    {hints.as_typed(remedy.effect)}")

    @property
    def silent(self) -> tuple[NodeStatus, ...]:
        """The declared nodes whose machines did not respond."""
        return tuple(node for node in self.nodes if node.declared is not None and _kind(node) == "machine")

    @property
    def offline(self) -> list[str]:
        """The names of the workers that are allowed to be offline and are currently offline."""
        return [node.name for node in self.nodes if node.verdict == "offline"]

    @property
    def enrolled(self) -> list[str]:
        """The names of the enrolled hosts that are not in the settings."""
        return [node.name for node in self.nodes if node.verdict == "enrolled"]

    def with_power(self, power: Mapping[str, str]) -> Status:
        """Return the status with each node's VM state from Proxmox VE added.

        A manager whose VM is not running counts as unreachable, even if the leader has not detected that yet.
        """
        updated = tuple(replace(n, power=power.get(n.name, "") if n.declared else "") for n in self.nodes)
        reported_reachable = [n for n in updated if n.entry is not None and n.entry.is_reachable_manager]
        off = sum(n.power in ("stopped", "absent") for n in reported_reachable)
        quorum = self.quorum and replace(self.quorum, reachable=self.quorum.reachable - off)
        return replace(self, nodes=updated, quorum=quorum)

    @property
    def verdict(self) -> Verdict:
        """The overall verdict on the swarm."""
        if self.quorum is None or self.quorum.margin < 0:
            return "no-quorum"
        if self.problems:
            return "degraded"
        return "unknown" if self.unconfirmed else "whole"

    @property
    def managers(self) -> str:
        """A short description of the managers and the quorum."""
        if self.quorum is not None:
            spare = self.quorum.tolerance if self.quorum.margin >= 0 else f"{majority(self.quorum.managers)} needed"
            return f"managers {self.quorum.reachable} of {self.quorum.managers}, {spare}"
        declared = [n for n in self.nodes if n.declared is not None and n.role == "manager"]
        answering = sum(n.engine == "active" for n in declared)
        others = f", others are at {', '.join(self.other_managers)}" if self.other_managers else ""
        needed = majority(len(declared) + len(self.other_managers))
        managers = counted(declared, "declared manager")
        return f"{answering} of {managers} responding{others}, {needed} needed"

    @property
    def summary(self) -> str:
        """The text that follows the verdict in the report: the counts of managers, nodes and services."""
        if self.verdict == "no-quorum":
            if not any(n.answers or n.entry is not None for n in self.nodes):
                return f"{self.managers}; no node answers, so services may be down"
            return f"{self.managers}; no changes are possible, running tasks keep running"
        declared = [n for n in self.nodes if n.declared is not None]
        parts = [self.managers, f"nodes {sum(n.verdict == 'ok' for n in declared)} of {len(declared)} ok"]
        if self.offline:
            parts[-1] += f", {len(self.offline)} offline"
        if self.services is not None:
            parts.append(f"services {sum(s.healthy for s in self.services)} of {len(self.services)} healthy")
        return "; ".join(parts)

    @property
    def leader(self) -> str:
        """The leader's name, or "" if no leader is known."""
        return next((n.name for n in self.nodes if n.entry is not None and n.entry.is_leader), "")

    @property
    def problems(self) -> tuple[Problem, ...]:
        """All problems, the most urgent first."""
        found = [
            *self._quorum(),
            *(p for n in self.nodes for p in _node_problems(n)),
            *(problem for problem in self.probed if problem.kind != "service"),
            *_service_problems(self.services or ()),
        ]
        order = list(Kind.__args__)  # type: ignore[attr-defined]
        return tuple(sorted(found, key=lambda problem: order.index(problem.kind)))

    @property
    def notes(self) -> tuple[str, ...]:
        """Informational messages that are not problems."""
        found = [f"{n.name} is drained by hand: {n.drain_reason}" for n in self.nodes if n.drain_reason is not None]
        found += [f"{n.name} is offline: {n.detail}" for n in self.nodes if n.verdict == "offline"]
        found += [f"stack {name} is down until the next `up`" for name in self.down]
        found += [f"{service.name}: {service.note}" for service in self.services or () if service.note]
        found += self.probe_notes
        if abs(self.clock_ahead) > MAX_CLOCK_SKEW:
            found.append(
                f"this machine's clock is {format_duration(abs(self.clock_ahead))} "
                f"{'ahead of' if self.clock_ahead > 0 else 'behind'} the swarm's, so ages use the swarm's clock. "
                "Check the time on this machine and on the managers"
            )
        if self.enrolled:
            found.append(f"enrolled, and not managed by `up` until you run `enroll adopt`: {', '.join(self.enrolled)}")
        if self.ca_rotation:
            found.append("a CA rotation is in progress until every node has its new certificate")
        if self.uneven:
            found.append(f"not spread evenly over the nodes: {', '.join(self.uneven)}")
        with_certificate = [n for n in self.nodes if n.certificate is not None]
        if with_certificate:
            first = min(with_certificate, key=lambda n: n.certificate.not_after if n.certificate else 0)
            if first.certificate is not None and not first.certificate.overdue:
                found.append(
                    f"the first certificate to expire is {first.name}'s, in {format_duration(first.certificate.left)}"
                    "; Docker renews it automatically"
                )
        return tuple(found)

    def _quorum(self) -> Iterator[Problem]:
        if self.quorum is None:
            yield Problem("quorum", "", self.why)
        elif self.quorum.margin < 0:
            yield Problem("quorum", "", str(self.quorum))


def is_low_on_space(disk: Disk) -> bool:
    """Return whether a disk is low on free space."""
    return disk.mounted and disk.free < LOW_SPACE_FRACTION * disk.size and disk.free < LOW_SPACE_BYTES


def _node_problems(node: NodeStatus) -> Iterator[Problem]:
    if node.verdict == "enrolled":
        # An enrolled worker may be powered off, but a manager counts toward the quorum.
        if node.entry is not None and node.entry.is_unreachable_manager:
            yield Problem("enrolled", node.name, f"the manager at {node.address} is {node.entry.reachability}")
        return
    if node.declared is None:
        state = f"{node.entry.state} {node.entry.reachability}".strip() if node.entry is not None else ""
        text = f"{node.detail}: {node.role} at {node.address}, {state}"
        yield Problem("member" if node.verdict == "ghost" else "undeclared", node.name, text)
        return
    if node.verdict not in ("ok", "leaderless", "offline"):
        details = f"; its machine is {node.power}" if node.power else ""
        if node.verdict == "unreachable" and (node.unit == "failed" or node.dockerd_said):
            details += "; its dockerd fails to start" + (f': "{node.dockerd_said}"' if node.dockerd_said else "")
        yield Problem(_kind(node), node.name, f"{node.verdict}: {node.detail}{details}")
    if node.certificate is not None and node.certificate.overdue:
        expiry = (
            f"expires in {format_duration(node.certificate.left)}" if not node.certificate.expired else "HAS EXPIRED"
        )
        yield Problem("certificate", node.name, f"the node certificate {expiry} and was not renewed in time")
    for disk in node.disks:
        if not disk.mounted:
            yield Problem("disk", node.name, f"no disk is mounted at {disk.path}: data would go to the boot disk")
        elif is_low_on_space(disk):
            percent = 100 * disk.free / disk.size
            yield Problem("disk", node.name, f"{disk.free / GIB:.1f} GiB ({percent:.0f} %) free at {disk.path}")


def _kind(node: NodeStatus) -> Kind:
    if node.verdict == "unreachable":
        return "engine" if node.answers else "machine"
    if node.verdict == "locked":
        return "locked"
    return "drifted" if node.verdict == "drifted" else "member"


def _service_problems(services: Sequence[ServiceStatus]) -> Iterator[Problem]:
    for service in services:
        if not service.healthy:
            yield Problem("service", service.name, f"{service.progress}: {service.reason}")
