"""Collect the status of a swarm from every machine, every engine and one manager, in parallel and with a timeout."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from cryptography import x509
from cryptography.x509.oid import NameOID

from proxmox_swarm.common import cluster_time, hints
from proxmox_swarm.common.errors import HostKeyMismatch, Unreachable
from proxmox_swarm.host.facts import HostFacts
from proxmox_swarm.host.locate import locate
from proxmox_swarm.host.presence import is_other_machine
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.engine.retry import REPORT_TIMEOUT, retry_until
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.membership import addresses, manual_drain
from proxmox_swarm.swarm.membership.enrolled import is_enrolled
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.verdict import compare, judge, taken_identity, with_stale_address
from proxmox_swarm.swarm.objects.labels import LOADS_DUMP
from proxmox_swarm.swarm.services import rebalance
from proxmox_swarm.swarm.services.expected import ExpectedService, with_history
from proxmox_swarm.swarm.services.rollout import data_health, health
from proxmox_swarm.swarm.services.rollout.crash_loop import with_crash_loops
from proxmox_swarm.swarm.status import backups, effects
from proxmox_swarm.swarm.status.node_list import NodeList
from proxmox_swarm.swarm.status.probing import Round
from proxmox_swarm.swarm.status.report import ExpectedNode, NodeCertificate, NodeStatus, Status
from proxmox_swarm.swarm.transfer.backups import unfinished
from proxmox_swarm.swarm.transfer.move import jobs

#: Seconds after which collection stops waiting. A machine that is powered off takes 6 s to fail, and an engine that has
#: lost its quorum takes 20 s for its first response.
STATUS_TIMEOUT = 45.0


@dataclass(frozen=True)
class _Lists:
    """The data read from a manager: the nodes, the services and swarm-wide values."""

    members: NodeList
    services: tuple[health.ServiceStatus, ...]
    uneven: tuple[str, ...]
    ca_rotation: bool
    missed_after: float
    snapshot: Snapshot
    swarm: SwarmInfo
    engine: EngineApi


@dataclass(frozen=True)
class _TakenIdentity:
    """The verdict on a node whose engine has the identity of another member's node, ``node_id``."""

    verdict: str
    detail: str
    node_id: str


@dataclass(frozen=True)
class _Query:
    """One query to one node. ``node`` is None for the query that any manager can serve."""

    kind: str
    node: ExpectedNode | None = None


def look(
    declared: Sequence[ExpectedNode],
    cluster_id: str,
    *,
    managers: Sequence[Target] = (),
    deployed: Sequence[ExpectedService] = (),
    hosts: bool = True,
    thorough: bool = False,
    limit: float = STATUS_TIMEOUT,
    access: Access = SSH,
) -> Status:
    """Return the status of a swarm after at most ``limit`` seconds, plus the probes. Errors become part of the status.

    If ``hosts`` is false, the nodes' own state and the spread of tasks stay unknown. ``managers`` replaces the
    declared managers. ``deployed`` are the services that `up` recorded. ``thorough`` adds the slow probes.
    """
    started = access.clock.now()
    known = [node for node in declared if node.target is not None]
    queries = [_Query("lists")]
    if hosts:
        queries += [_Query(kind, node) for node in known for kind in ("engine", "host")]
    managers = managers or [node.target for node in known if node.role == "manager" and node.target is not None]

    targets = [node.target for node in known if node.target is not None]
    stale_addresses: dict[str, str] = {}

    def run_query(query: _Query) -> _Lists | LocalSwarm | HostFacts | OperationError:
        node = query.node
        try:
            if node is None or node.target is None:
                return _read_lists(Swarm(managers, cluster_id, access), deployed, targets, spread=hosts)
            target = locate(node.target, leads_from(managers, access))
            if query.kind == "host":
                return access.host_facts(target, node.mounts)
            own = access.engine(target).info()
            spec = MemberSpec(target, node.role, adopted=node.adopted)
            stale_addresses[node.name] = addresses.drift(access, spec, own, None)
            return own
        except OperationError as error:
            return error

    results = map_with_timeout(run_query, queries, limit)
    timed_out = NoManager("collecting the status", cause=f"no response within {limit:.0f} s", hint="Check the machine.")
    answers = {(q.kind, q.node.name if q.node else ""): a or timed_out for q, a in zip(queries, results, strict=True)}
    lists = answers["lists", ""]
    view = lists if isinstance(lists, _Lists) else None
    taken = _taken_identities(
        declared, {name: answer for (kind, name), answer in answers.items() if kind == "engine"}, view
    )
    found = [
        _node_status(node, cluster_id, answers, view, taken.get(node.name), stale_addresses.get(node.name, ""))
        for node in declared
    ]
    if view is not None:
        view = replace(view, services=_without_lost_tasks(view, found))
        stale = {entry.id for entry in view.members.nodes if any(_belongs_to(entry, node) for node in declared)}
        members = {node.entry.id for node in found if node.entry is not None}
        members |= {identity.node_id for identity in taken.values()}
        others = [entry for entry in view.members.nodes if entry.id not in members]
        found += [_undeclared(entry, entry.id in stale) for entry in others]
    status = Status(
        cluster_id,
        tuple(found),
        view.members.quorum if view else None,
        view.services if view else None,
        view.ca_rotation if view else None,
        uneven=view.uneven if view else (),
        why=_first_line(lists) if isinstance(lists, OperationError) else "",
        clock_ahead=cluster_time.workstation_ahead(),
        other_managers=() if view else _other_managers(declared, answers),
    )
    if view is not None:
        working = {node.name for node in found if node.verdict in ("ok", "drifted")}
        first = Round(view.snapshot, [target for target in targets if target.node in working], access)
        status = _with_probes(status, view, first, thorough=thorough)
    return replace(status, took=access.clock.now() - started)


def _without_lost_tasks(view: _Lists, found: Sequence[NodeStatus]) -> tuple[health.ServiceStatus, ...]:
    """Stop counting the replicas on nodes that respond neither to this computer nor to the managers.

    After the loss of its leader, the swarm takes longer to list a node as down, and lists its tasks as running until then.
    """
    lost = {n.entry.id: n.name for n in found if n.verdict == "unreachable" and n.entry and not n.entry.is_ready}

    def corrected(status: health.ServiceStatus) -> health.ServiceStatus:
        service = view.snapshot.service(status.service_id)
        tasks = view.snapshot.serving(service) if service and status.mode == "replicated" else []
        missing = {task.slot for task in tasks} - {task.slot for task in tasks if task.node_id not in lost}
        if not missing:
            return status
        names = ", ".join(sorted({lost[task.node_id] for task in tasks if task.slot in missing}))
        reason = "; ".join(filter(None, (status.reason, f"no response from {names}")))
        return replace(status, running=status.running - len(missing), healthy=False, reason=reason)

    return tuple(map(corrected, view.services)) if lost else view.services


def _with_probes(status: Status, view: _Lists, first: Round, *, thorough: bool) -> Status:
    try:
        found = effects.examine(first, lambda: Snapshot.read(view.engine), view.swarm.data_path_port, thorough=thorough)
    except OperationError as error:
        found = effects.Effects(notes=[f"the probes of the tasks were interrupted: {_first_line(error)}"])
    failing, notes = backups.examine(first, view.swarm)
    notes = [*notes, *unfinished.notes(view.swarm, view.snapshot.services), *jobs.notes(view.swarm, view.snapshot)]
    services = []
    for service in view.services:
        own = [problem for problem in found.problems if (problem.kind, problem.subject) == ("service", service.name)]
        reason = "; ".join(dict.fromkeys(filter(None, (service.reason, *(problem.text for problem in own)))))
        services.append(replace(service, healthy=False, reason=reason, remedy=own[0].remedy) if own else service)
    return replace(
        status,
        services=tuple(services),
        probed=(*found.problems, *failing),
        probe_notes=tuple(map(hints.as_typed, (*found.notes, *notes))),
        lacking_files=tuple(sorted(found.lacking_files)),
    )


def _other_managers(declared: Sequence[ExpectedNode], answers: Mapping[tuple[str, str], object]) -> tuple[str, ...]:
    """Return the addresses of the undeclared managers that the declared managers list.

    The result is empty if a declared manager does not respond: if declared by DNS name, its address is unknown.
    """
    reports = [answers.get(("engine", node.name)) for node in declared if node.role == "manager"]
    states = [local for local in reports if isinstance(local, LocalSwarm) and local.control]
    if len(states) < len(reports):
        return ()
    known = {local.node_address for local in states} | {node.address for node in declared}
    return tuple(sorted({address for local in states for address in local.managers} - known))


def _read_lists(swarm: Swarm, deployed: Sequence[ExpectedService], hosts: Sequence[Target], *, spread: bool) -> _Lists:
    deadline = swarm.deadline(REPORT_TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> _Lists:
        inspected, snapshot = engine.swarm_inspect(), Snapshot.read(engine)
        lasting = [service for service in snapshot.services if LOADS_DUMP not in service.spec.labels]
        statuses = health.compute_statuses(with_history(lasting, deployed), snapshot.tasks, snapshot.nodes)
        survey = Survey.of(snapshot, homes.of_swarm(inspected), hosts, swarm.access)
        statuses = data_health.with_data(with_crash_loops(statuses, snapshot), survey)
        uneven = tuple(plan.name for plan in rebalance.uneven(snapshot, hosts, swarm.access)) if spread else ()
        members = NodeList.of(swarm.id, snapshot.nodes)
        return _Lists(
            members,
            statuses,
            uneven,
            inspected.is_rotating_ca,
            heartbeat.missed_after(engine),
            snapshot,
            inspected,
            engine,
        )

    return retry_until(attempt, deadline)


def _node_status(
    node: ExpectedNode,
    cluster_id: str,
    answers: Mapping[tuple[str, str], object],
    view: _Lists | None,
    taken: _TakenIdentity | None,
    stale_address: str,
) -> NodeStatus:
    own = answers.get(("engine", node.name))
    facts = answers.get(("host", node.name))
    entry = _entry(node, own, view, taken)
    certificate = read_certificate(facts.certificate, facts.now) if isinstance(facts, HostFacts) else None
    if taken is not None:
        verdict, detail = taken.verdict, taken.detail
    else:
        verdict, detail = _verdict(node, cluster_id, own, certificate.cluster_id if certificate else "", entry, view)
    verdict, detail = with_stale_address(verdict, detail, stale_address)
    if node.may_be_offline and (reason := _offline_reason(node, verdict, own, facts)):
        verdict, detail = "offline", reason
    if node.new_address and verdict in ("ok", "drifted"):
        moved = f"address {node.address}, declared {node.new_address}"
        verdict, detail = "drifted", "; ".join(filter(None, (moved, detail)))
    return NodeStatus(
        node.name,
        node.address,
        node.role,
        node,
        entry,
        verdict,
        detail,
        engine=own.state if isinstance(own, LocalSwarm) else "",
        answers=isinstance(facts, HostFacts) or isinstance(own, LocalSwarm),
        drain_reason=manual_drain.reason_of(entry) if entry is not None else None,
        certificate=certificate,
        disks=facts.disks if isinstance(facts, HostFacts) else (),
        unit=facts.dockerd if isinstance(facts, HostFacts) else "",
        dockerd_said=facts.dockerd_said if isinstance(facts, HostFacts) else "",
    )


def _offline_reason(node: ExpectedNode, verdict: str, own: object, facts: object) -> str:
    """Return why a may-be-offline worker counts as offline, or "" if its host responds, even by refusing the login."""
    if node.target is None:
        return "the node has not joined the swarm yet"
    if own is None:  # the nodes were not queried
        return "the managers receive no heartbeats from the node" if verdict in ("not_ready", "absent") else ""
    if verdict == "unreachable" and isinstance(facts, Unreachable | HostKeyMismatch):
        return f"another machine has its address, {node.address}" if is_other_machine(facts) else _first_line(facts)
    return ""


def read_certificate(pem: str, now: float) -> NodeCertificate | None:
    """Parse the first certificate in a PEM file. Return None if there is no valid certificate.

    The organization in the subject is the swarm id (swarmkit ca/certificates.go).
    """
    try:
        found = x509.load_pem_x509_certificates(pem.encode())[0]
    except (ValueError, IndexError):
        return None
    names = found.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    return NodeCertificate(
        str(names[0].value) if names else "",
        found.not_valid_before_utc.timestamp(),
        found.not_valid_after_utc.timestamp(),
        now,
    )


def _taken_identities(
    declared: Sequence[ExpectedNode], engine_states: Mapping[str, object], view: _Lists | None
) -> Mapping[str, _TakenIdentity]:
    """Return a verdict for each declared node whose engine has, or may have, the identity of another node."""
    if view is None:
        return {}
    engines = {node.name: own for node in declared if isinstance(own := engine_states.get(node.name), LocalSwarm)}
    found = {
        node.name: _TakenIdentity(*taken_identity(other), other.id)
        for node in declared
        if node.name in engines
        and (
            other := nodes.identity_owner(
                view.members.nodes, engines[node.name], node.node_id, lambda: view.missed_after, node.target
            )
        )
        is not None
    }
    by_id: dict[str, list[ExpectedNode]] = {}
    for node in declared:
        own = engines.get(node.name)
        if own is not None and own.state != "inactive" and own.node_id and node.name not in found:
            by_id.setdefault(own.node_id, []).append(node)
    for node_id, same in by_id.items():
        owners = [node.name for node in same if node.node_id == node_id]
        for node in same if len(same) > 1 else ():
            if owners != [node.name]:
                others = ", ".join(other.name for other in same if other is not node)
                detail = f"the engine has the same node identity, {node_id}, as {others}"
                found[node.name] = _TakenIdentity("twin", detail, node_id)
    return found


def _entry(node: ExpectedNode, own: object, view: _Lists | None, taken: _TakenIdentity | None) -> Node | None:
    """Find the node's entry by its engine's id, else by its machine or recorded id, preferring a ready one."""
    if view is None:
        return None
    listed = view.members.nodes
    if taken is not None:
        listed = tuple(entry for entry in listed if entry.id != taken.node_id)
    elif isinstance(own, LocalSwarm) and own.state != "inactive" and own.node_id:
        by_id = nodes.find(listed, own.node_id)
        if by_id is not None:
            return by_id
    matching = [entry for entry in listed if entry.id == node.node_id or _belongs_to(entry, node)]
    return max(matching, key=lambda entry: (entry.is_ready, entry.id == node.node_id), default=None)


def _belongs_to(entry: Node, node: ExpectedNode) -> bool:
    return nodes.belongs_to(entry, node.target or Target(node.name, node.address, "", ""))


def _verdict(
    node: ExpectedNode, cluster_id: str, own: object, on_disk: str, entry: Node | None, view: _Lists | None
) -> tuple[str, str]:
    if node.target is None:
        return "absent", "the node is declared but was never created"
    spec = MemberSpec(
        node.target, node.role, node.availability, node.labels, adopted=node.adopted, imported_as=node.imported_as
    )
    if own is None:  # the nodes were not queried
        return compare(spec, entry) if entry is not None else ("absent", "the swarm does not list the node")
    assert isinstance(own, LocalSwarm | OperationError)  # noqa: S101
    return judge(spec, cluster_id, own, entry, listed=view is not None, cluster_on_disk=lambda _: on_disk)


def _undeclared(entry: Node, ghost: bool) -> NodeStatus:
    """Return the status of an undeclared member. A ``ghost`` is a stale node at a declared node's address."""
    verdict = ("ghost", "stale node of an earlier machine") if ghost else ("undeclared", "not managed by this stack")
    if is_enrolled(entry) and not ghost:
        verdict = ("enrolled", "enrolled, and not in the settings yet")
    reason = manual_drain.reason_of(entry)
    return NodeStatus(entry.hostname, entry.address, entry.role, None, entry, *verdict, drain_reason=reason)


def _first_line(error: OperationError) -> str:
    return error.cause.partition("\n")[0] or error.action
