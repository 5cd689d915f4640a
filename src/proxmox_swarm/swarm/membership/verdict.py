"""What became of a member: a verdict, never an exception. A host that does not answer is not gone.

:func:`judge` decides, for a refresh of the resource (:func:`observe`) as for ``proxmox-swarm status``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Literal, TypeVar, cast

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.parallel import all_answers
from proxmox_swarm.swarm.membership import addresses, hostname, labels, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState, Verdict

#: A refresh waits for a member that runs but has sent the managers no heartbeat: after a change of leader it is unknown to
#: them until its next one. So much longer than they do themselves.
SETTLE_MARGIN = 2.0
#: How long a refresh waits for an election to end before it calls the managers unreachable.
ELECTION_TIMEOUT = 5.0
V = TypeVar("V", bound=str)


def observe(swarm: Swarm, spec: MemberSpec, node_id: str, *, last: MemberState | None = None) -> MemberState:
    """The member as it is, asked of its own engine and of a manager at the same time.

    ``node_id`` and ``last`` are as recorded. Where no manager answers, role, availability and labels are those of ``last``.
    Raises nothing that a host or an engine can cause.
    """
    limit: Deadline | None = None
    while True:
        state = _observe_once(swarm, spec, node_id, last)
        if state.verdict != "not_ready" or (limit is not None and limit.over):
            return state
        limit = limit or swarm.deadline(_missed_after(swarm) + SETTLE_MARGIN)
        swarm.clock.sleep(0.5)


def _missed_after(swarm: Swarm) -> float:
    try:
        manager = swarm.manager(swarm.deadline(ELECTION_TIMEOUT))
    except OperationError:
        return heartbeat.DEFAULT_MISSED_AFTER
    return heartbeat.missed_after(manager.engine)


def _observe_once(swarm: Swarm, spec: MemberSpec, node_id: str, last: MemberState | None) -> MemberState:
    own: LocalSwarm | OperationError
    manager: Manager | OperationError

    def ask(side: str) -> LocalSwarm | Manager | OperationError:
        try:
            if side == "own":
                return local_swarm(swarm.access.engine(spec.target).info())
            return swarm.manager(swarm.deadline(ELECTION_TIMEOUT))
        except OperationError as error:
            return error

    own, manager = all_answers(ask, ["own", "manager"])  # type: ignore[assignment]
    everyone, problem = _list_nodes(manager, swarm.access)
    other = None
    if isinstance(own, LocalSwarm):
        other = nodes.identity_owner(everyone, own, node_id, lambda: _missed_after(swarm), spec.target)
    # By the id its engine has now, else by the id recorded.
    current = own.node_id if isinstance(own, LocalSwarm) and own.state != "inactive" and other is None else ""
    node = nodes.find(everyone, current) or nodes.find(everyone, node_id)
    verdict, detail = (
        taken_identity(other)
        if other is not None
        else judge(
            spec,
            swarm.id,
            own,
            node,
            listed=problem is None,
            cluster_on_disk=lambda root: swarm.access.cluster_on_disk(spec.target, root),
            recorded_id=node_id,
            recorded_engine=last.engine_id if last is not None else "",
            ghosts=nodes.ghosts(everyone, node["ID"], spec.target) if node is not None else (),
        )
    )
    verdict, detail = with_stale_address(verdict, detail, addresses.drift(swarm.access, spec, own, node))
    # Outputs of a stack tell only what a manager could confirm.
    leaderless = problem is not None and verdict in ("leaderless", "pending", "error")
    if leaderless or verdict == "leaderless":
        verdict, detail = "unreachable", str(problem).partition("\n")[0]
    # What tells a rebuilt machine from one that left is the engine that was there when it was a member: it is kept.
    engine_id = (
        own.engine_id if isinstance(own, LocalSwarm) and verdict != "rebuilt" else (last.engine_id if last else "")
    )
    if node is None:
        kept = last or MemberState(verdict, detail, node_id, spec.role, spec.availability, dict(spec.labels))
        return MemberState(
            verdict, detail, node_id, kept.role, kept.availability, dict(kept.labels), engine_id, leaderless=leaderless
        )
    availability, found = labels.observed(node, spec)
    return MemberState(
        verdict,
        detail,
        node["ID"],
        nodes.role_of(node),
        availability,
        found,
        engine_id,
        spec.hostname or nodes.hostname_of(node),
    )


def _list_nodes(manager: Manager | OperationError, access: Access) -> tuple[list[Json], OperationError | None]:
    """All nodes as a manager lists them, or why it could not be asked."""
    if isinstance(manager, OperationError):
        return [], manager
    try:
        return nodes.list_nodes(manager.engine, Deadline.after(ELECTION_TIMEOUT, access.clock)), None
    except OperationError as error:
        return [], error


def judge(
    spec: MemberSpec,
    cluster_id: str,
    own: LocalSwarm | OperationError,
    node: Json | None,
    *,
    listed: bool,
    cluster_on_disk: Callable[[str], str],
    recorded_id: str = "",
    recorded_engine: str = "",
    ghosts: Sequence[Json] = (),
) -> tuple[Verdict | Literal["leaderless"], str]:
    """The verdict on a member, and its reason.

    ``own`` is what its engine says, ``node`` its object in the swarm, where a manager ``listed`` any. Without a manager a
    member that seems well is "leaderless". ``cluster_on_disk`` reads the swarm's id from the certificate below the engine's
    root, which is all that a worker has of it. A node id other than ``recorded_id``, and ``ghosts`` at the member's address,
    are drift; an engine other than ``recorded_engine`` that is in no swarm is a rebuilt machine's.
    """
    if isinstance(own, OperationError):
        heard = f"; the swarm lists it as {nodes.state_of(node)}" if node is not None else ""
        return "unreachable", (own.cause.partition("\n")[0] or own.action) + heard
    if own.state == "inactive":
        if recorded_engine and own.engine_id != recorded_engine:
            return "rebuilt", "another machine answers at its address and is in no swarm"
        return "left", "its engine is in no swarm"
    if own.state == "locked":
        return "locked", "its engine waits for the unlock key"
    is_member = node is not None and node["ID"] == own.node_id
    if not is_member:
        try:
            theirs = own.cluster_id or cluster_on_disk(own.root)
        except OperationError as error:
            return "unreachable", str(error).partition("\n")[0]
        if theirs and theirs != cluster_id:
            return "foreign", f"it is in another swarm, {theirs}"
        # An engine whose part in the swarm fails to start does not say which node it is: it is the one it was.
        is_member = node is not None and not own.node_id and own.state == "error"
    if own.state in ("pending", "error") and (is_member or not listed or not (own.node_id or recorded_id)):
        reason = (
            "its engine is trying to reach the managers" if own.state == "pending" else "its engine gives no reason"
        )
        return cast(Verdict, own.state), own.error or reason
    if not listed:
        return "leaderless", own.error.partition("\n")[0] or "no manager answered"
    if node is None or not is_member:
        if not own.node_id:
            return "removed", f"its engine is no longer node {recorded_id}"
        return "removed", f"its engine is node {own.node_id}, which the swarm does not list"
    return compare(spec, node, recorded_id, ghosts, own.hostname)


def with_stale_address(verdict: V, detail: str, stale: str) -> tuple[V | Literal["drifted"], str]:
    """Add the result of :func:`addresses.drift` to a verdict. The swarm itself lists such a worker as ready."""
    if not stale or verdict == "foreign":
        return verdict, detail
    return "drifted" if verdict == "ok" else verdict, "; ".join(filter(None, (detail, stale)))


def taken_identity(other: Json) -> tuple[Verdict, str]:
    """The verdict on a member whose engine has the identity of another member's node (:func:`nodes.identity_owner`)."""
    whose = f"{nodes.hostname_of(other)} at {nodes.address_of(other)}"
    return "removed", f"its engine has the identity of node {other['ID']}, which is {whose}"


def compare(
    spec: MemberSpec, node: Json, recorded_id: str = "", ghosts: Sequence[Json] = (), own_name: str = ""
) -> tuple[Verdict, str]:
    """The verdict on a member whose engine is ``node``, and calls its host ``own_name``: ok, drifted or not_ready."""
    if not nodes.is_ready(node):
        message = (node.get("Status") or {}).get("Message") or ""
        return "not_ready", f"the swarm lists it as {nodes.state_of(node)}{f': {message}' if message else ''}"
    if nodes.in_raft(node) and not nodes.reachable(node):
        if nodes.role_of(node) == "worker":
            return "not_ready", "its demotion was interrupted by a restart: it is a worker that still counts in raft"
        return "not_ready", "the leader does not reach this manager"
    found = []
    if recorded_id and node["ID"] != recorded_id:
        found.append(f"node id {node['ID']}, recorded {recorded_id}")
    if ghosts:
        found.append(f"stale node of an earlier machine: {', '.join(ghost['ID'] for ghost in ghosts)}")
    if other := next((name for name in (own_name, nodes.hostname_of(node)) if hostname.differs(spec, name)), ""):
        found.append(f"host name {other}, declared {spec.hostname}")
    if nodes.role_of(node) != spec.role:
        found.append(f"role {nodes.role_of(node)}, declared {spec.role}")
    availability, found_labels = labels.observed(node, spec)
    if availability != spec.availability:
        found.append(f"availability {availability}, declared {spec.availability}")
    if found_labels != dict(spec.labels):
        found.append(f"labels {found_labels}, declared {dict(spec.labels)}")
    reason = manual_drain.reason_of(node)
    by_hand = "" if reason is None else f"drained by hand: {reason}"
    return ("drifted", "; ".join(found)) if found else ("ok", by_hand)
