"""Collect the status of a swarm: every host, every engine and a manager's lists, in parallel and within a stated time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cryptography import x509
from cryptography.x509.oid import NameOID

from proxmox_swarm.common.errors import HostKeyMismatch, Unreachable
from proxmox_swarm.host.facts import HostFacts
from proxmox_swarm.host.locate import locate
from proxmox_swarm.host.presence import is_other_machine
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import answers_within
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.membership import addresses, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.verdict import compare, judge, taken_identity, with_stale_address
from proxmox_swarm.swarm.services import rebalance
from proxmox_swarm.swarm.services.expected import ExpectedService, with_history
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.status.inventory import Inventory, NodeEntry, inventory_of
from proxmox_swarm.swarm.status.report import DeclaredNode, NodeCertificate, NodeStatus, Status

#: A look ends after so many seconds, whoever has not answered. A host that is off costs 6 s; the first answer of an
#: engine that has lost its quorum takes it 20 s.
LIMIT = 45.0
#: How long an election is waited out.
ELECTION = 5.0


@dataclass(frozen=True)
class _Lists:
    """What a manager lists: its nodes as they came and as an inventory, and the rest."""

    raw: Sequence[Json]
    inventory: Inventory
    services: tuple[health.ServiceStatus, ...]
    uneven: tuple[str, ...]
    ca_rotation: bool
    missed_after: float


@dataclass(frozen=True)
class _TakenIdentity:
    """The verdict on a node whose engine has the identity of another member's node, ``node_id``."""

    verdict: str
    detail: str
    node_id: str


@dataclass(frozen=True)
class _Question:
    """One question to one host; ``node`` is None for the one that any manager may answer."""

    what: str
    node: DeclaredNode | None = None


def look(
    declared: Sequence[DeclaredNode],
    cluster_id: str,
    *,
    managers: Sequence[Target] = (),
    deployed: Sequence[ExpectedService] = (),
    hosts: bool = True,
    limit: float = LIMIT,
    access: Access = SSH,
) -> Status:
    """The status of a swarm, in at most ``limit`` seconds. Hosts and engines that do not answer are part of it.

    Without ``hosts`` only a manager is asked, and what hosts and engines could say of themselves stays unknown. ``managers``
    are asked instead of the declared ones; ``deployed`` is what `up` recorded of the services. Raises nothing that
    a host or an engine can cause.
    """
    begun = access.clock.now()
    known = [node for node in declared if node.target is not None]
    questions = [_Question("lists")]
    if hosts:
        questions += [_Question(what, node) for node in known for what in ("engine", "host")]
    managers = managers or [node.target for node in known if node.role == "manager" and node.target is not None]

    stale_addresses: dict[str, str] = {}

    def ask(question: _Question) -> _Lists | LocalSwarm | HostFacts | OperationError:
        node = question.node
        try:
            if node is None or node.target is None:
                return _lists(Swarm(managers, cluster_id, access), deployed)
            target = locate(node.target, leads_from(managers, access))
            if question.what == "host":
                return access.host_facts(target, node.mounts)
            own = local_swarm(access.engine(target).info())
            spec = MemberSpec(target, node.role, adopted=node.adopted)
            stale_addresses[node.name] = addresses.drift(access, spec, own, None)
            return own
        except OperationError as error:
            return error

    told = answers_within(ask, questions, limit)
    late = NoManager("collecting the status", cause=f"no answer in {limit:.0f} s", hint="Check the machine.")
    answers = {(q.what, q.node.name if q.node else ""): a or late for q, a in zip(questions, told, strict=True)}
    lists = answers["lists", ""]
    view = lists if isinstance(lists, _Lists) else None
    taken = _taken_identities(
        declared, {name: answer for (what, name), answer in answers.items() if what == "engine"}, view
    )
    found = [
        _node_status(node, cluster_id, answers, view, taken.get(node.name), stale_addresses.get(node.name, ""))
        for node in declared
    ]
    if view is not None:
        stale = {raw["ID"] for raw in view.raw if any(_belongs_to(raw, node) for node in declared)}
        members = {node.entry.node_id for node in found if node.entry is not None}
        members |= {one.node_id for one in taken.values()}
        others = [entry for entry in view.inventory.nodes if entry.node_id not in members]
        found += [_undeclared(entry, entry.node_id in stale) for entry in others]
    return Status(
        cluster_id,
        tuple(found),
        view.inventory.quorum if view else None,
        view.services if view else None,
        view.ca_rotation if view else None,
        uneven=view.uneven if view else (),
        why=_line(lists) if isinstance(lists, OperationError) else "",
        took=access.clock.now() - begun,
        other_managers=() if view else _other_managers(declared, answers),
    )


def _other_managers(declared: Sequence[DeclaredNode], answers: Mapping[tuple[str, str], object]) -> tuple[str, ...]:
    """The further managers that the declared ones list. Unknown while one is silent: it may be declared by a DNS name."""
    said = [answers.get(("engine", node.name)) for node in declared if node.role == "manager"]
    places = [place for place in said if isinstance(place, LocalSwarm) and place.control]
    if len(places) < len(said):
        return ()
    known = {place.node_address for place in places} | {node.address for node in declared}
    return tuple(sorted({address for place in places for address in place.managers} - known))


def _lists(swarm: Swarm, deployed: Sequence[ExpectedService]) -> _Lists:
    limit = swarm.deadline(ELECTION)
    engine = swarm.manager(limit).engine

    def once() -> _Lists:
        everyone = engine.nodes()
        rotating = bool(engine.swarm_inspect().get("RootRotationInProgress"))
        # Services first: a task of one that is made in between is then left out, not taken for one without a service.
        listed = engine.services()
        tasks = engine.tasks({}) if listed else []
        judged = health.judge(with_history(listed, deployed), tasks, everyone)
        uneven = tuple(plan.name for plan in rebalance.uneven(listed, tasks, everyone))
        inventory = inventory_of(swarm.id, everyone)
        return _Lists(everyone, inventory, judged, uneven, rotating, heartbeat.missed_after(engine))

    return persist(once, limit)


def _node_status(
    node: DeclaredNode,
    cluster_id: str,
    answers: Mapping[tuple[str, str], object],
    view: _Lists | None,
    taken: _TakenIdentity | None,
    stale_address: str,
) -> NodeStatus:
    own = answers.get(("engine", node.name))
    facts = answers.get(("host", node.name))
    entry = _entry(node, own, view, taken)
    raw = nodes.find(view.raw, entry.node_id) if view and entry else None
    certificate = read_certificate(facts.certificate, facts.now) if isinstance(facts, HostFacts) else None
    if taken is not None:
        verdict, detail = taken.verdict, taken.detail
    else:
        verdict, detail = _verdict(node, cluster_id, own, certificate.cluster_id if certificate else "", raw, view)
    verdict, detail = with_stale_address(verdict, detail, stale_address)
    if node.may_be_offline and (why := _offline(node, verdict, own, facts)):
        verdict, detail = "offline", why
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
        drain_reason=manual_drain.reason_of(raw) if raw is not None else None,
        certificate=certificate,
        disks=facts.disks if isinstance(facts, HostFacts) else (),
        unit=facts.dockerd if isinstance(facts, HostFacts) else "",
        dockerd_said=facts.dockerd_said if isinstance(facts, HostFacts) else "",
    )


def _offline(node: DeclaredNode, verdict: str, own: object, facts: object) -> str:
    """Why a worker that may be offline counts as that; "" for one whose host answers, if only to refuse the login."""
    if node.target is None:
        return "it has not joined the swarm yet"
    if own is None:  # hosts were not asked
        return "the managers do not hear it" if verdict in ("not_ready", "absent") else ""
    if verdict == "unreachable" and isinstance(facts, Unreachable | HostKeyMismatch):
        return f"another machine has its address, {node.address}" if is_other_machine(facts) else _line(facts)
    return ""


def read_certificate(pem: str, now: float) -> NodeCertificate | None:
    """The certificate in a PEM file (the first where there are several); None where there is none that can be read.

    The organisation in its subject is the swarm's id (swarmkit ca/certificates.go).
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
    declared: Sequence[DeclaredNode], owns: Mapping[str, object], view: _Lists | None
) -> Mapping[str, _TakenIdentity]:
    """The declared nodes whose engine has, or may have, the identity of another member's node."""
    if view is None:
        return {}
    engines = {node.name: own for node in declared if isinstance(own := owns.get(node.name), LocalSwarm)}
    found = {
        node.name: _TakenIdentity(*taken_identity(other), other["ID"])
        for node in declared
        if node.name in engines
        and (
            other := nodes.identity_owner(
                view.raw, engines[node.name], node.node_id, lambda: view.missed_after, node.target
            )
        )
        is not None
    }
    by_id: dict[str, list[DeclaredNode]] = {}
    for node in declared:
        own = engines.get(node.name)
        if own is not None and own.state != "inactive" and own.node_id and node.name not in found:
            by_id.setdefault(own.node_id, []).append(node)
    for node_id, same in by_id.items():
        owners = [node.name for node in same if node.node_id == node_id]
        for node in same if len(same) > 1 else ():
            if owners != [node.name]:
                others = ", ".join(other.name for other in same if other is not node)
                detail = f"its engine has the same node identity, {node_id}, as that of {others}"
                found[node.name] = _TakenIdentity("twin", detail, node_id)
    return found


def _entry(node: DeclaredNode, own: object, view: _Lists | None, taken: _TakenIdentity | None) -> NodeEntry | None:
    """The node in the swarm's list: by the id its engine has, else by its host or as recorded, one that is ready first."""
    if view is None:
        return None
    listed = view.inventory.nodes
    if taken is not None:
        listed = tuple(entry for entry in listed if entry.node_id != taken.node_id)
    elif isinstance(own, LocalSwarm) and own.state != "inactive" and own.node_id:
        by_id = next((entry for entry in listed if entry.node_id == own.node_id), None)
        if by_id is not None:
            return by_id
    ids = {node.node_id, *(raw["ID"] for raw in view.raw if _belongs_to(raw, node))}
    mine = [entry for entry in listed if entry.node_id in ids]
    return max(mine, key=lambda entry: (entry.state == "ready", entry.node_id == node.node_id), default=None)


def _belongs_to(raw: Json, node: DeclaredNode) -> bool:
    return nodes.belongs_to(raw, node.target or Target(node.name, node.address, "", ""))


def _verdict(
    node: DeclaredNode, cluster_id: str, own: object, on_disk: str, raw: Json | None, view: _Lists | None
) -> tuple[str, str]:
    if node.target is None:
        return "absent", "it is declared and was never created"
    spec = MemberSpec(
        node.target, node.role, node.availability, node.labels, adopted=node.adopted, imported_as=node.imported_as
    )
    if own is None:  # hosts were not asked
        return compare(spec, raw) if raw is not None else ("absent", "the swarm does not list it")
    assert isinstance(own, LocalSwarm | OperationError)  # noqa: S101
    return judge(spec, cluster_id, own, raw, listed=view is not None, cluster_on_disk=lambda _: on_disk)


def _undeclared(entry: NodeEntry, ghost: bool) -> NodeStatus:
    """A member that is not declared; at a declared node's address it is a stale node of an earlier machine."""
    verdict = ("ghost", "stale node of an earlier machine") if ghost else ("undeclared", "not managed by this stack")
    if entry.enrolled and not ghost:
        verdict = ("enrolled", "enrolled, and not in the settings yet")
    reason = entry.labels.get(manual_drain.LABEL)
    return NodeStatus(entry.hostname, entry.address, entry.role, None, entry, *verdict, drain_reason=reason)


def _line(error: OperationError) -> str:
    return error.cause.partition("\n")[0] or error.action
