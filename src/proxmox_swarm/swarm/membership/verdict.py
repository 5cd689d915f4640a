"""Determine a member's state as a verdict instead of an exception. An unreachable machine never counts as deleted.

Both a refresh of the resource (:func:`observe`) and ``proxmox-swarm status`` use :func:`judge`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Literal, TypeVar, cast

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.retry import REPORT_TIMEOUT
from proxmox_swarm.swarm.membership import addresses, hostname, labels, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState, Verdict

#: After a leader change, a running node's state is unknown until its next heartbeat. A refresh waits for that heartbeat
#: this many seconds longer than the managers do.
SETTLE_MARGIN = 2.0
V = TypeVar("V", bound=str)


def observe(swarm: Swarm, spec: MemberSpec, node_id: str, *, last: MemberState | None = None) -> MemberState:
    """Return the member's actual state, querying its own engine and a manager in parallel.

    ``node_id`` and ``last`` are the recorded values. If no manager responds, the role, availability and labels come
    from ``last``. Host and engine errors are not raised.
    """
    deadline: Deadline | None = None
    while True:
        state = _observe_once(swarm, spec, node_id, last)
        if state.verdict != "not_ready" or (deadline is not None and deadline.over):
            return state
        deadline = deadline or swarm.deadline(_missed_after(swarm) + SETTLE_MARGIN)
        swarm.clock.sleep(0.5)


def _missed_after(swarm: Swarm) -> float:
    try:
        manager = swarm.manager(swarm.deadline(REPORT_TIMEOUT))
    except OperationError:
        return heartbeat.DEFAULT_MISSED_AFTER
    return heartbeat.missed_after(manager.engine)


def _observe_once(swarm: Swarm, spec: MemberSpec, node_id: str, last: MemberState | None) -> MemberState:
    own: LocalSwarm | OperationError
    manager: Manager | OperationError

    def query(side: str) -> LocalSwarm | Manager | OperationError:
        try:
            if side == "own":
                return swarm.access.engine(spec.target).info()
            return swarm.manager(swarm.deadline(REPORT_TIMEOUT))
        except OperationError as error:
            return error

    own, manager = map_parallel(query, ["own", "manager"])  # type: ignore[assignment]
    all_nodes, problem = _list_nodes(manager, swarm.access)
    other = None
    if isinstance(own, LocalSwarm):
        other = nodes.identity_owner(all_nodes, own, node_id, lambda: _missed_after(swarm), spec.target)
    # Look the node up by the engine's current id, then by the recorded id.
    current = own.node_id if isinstance(own, LocalSwarm) and own.state != "inactive" and other is None else ""
    node = nodes.find(all_nodes, current) or nodes.find(all_nodes, node_id)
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
            ghosts=nodes.ghosts(all_nodes, node.id, spec.target) if node is not None else (),
        )
    )
    verdict, detail = with_stale_address(verdict, detail, addresses.drift(swarm.access, spec, own, node))
    # Stack outputs report only states that a manager has confirmed.
    leaderless = problem is not None and verdict in ("leaderless", "pending", "error")
    if leaderless or verdict == "leaderless":
        verdict, detail = "unreachable", str(problem).partition("\n")[0]
    # Keep the recorded engine id: it distinguishes a rebuilt machine from one that only left the swarm.
    engine_id = (
        own.engine_id if isinstance(own, LocalSwarm) and verdict != "rebuilt" else (last.engine_id if last else "")
    )
    if node is None:
        kept = last or MemberState(verdict, detail, node_id, spec.role, spec.availability, dict(spec.labels))
        return MemberState(
            verdict, detail, node_id, kept.role, kept.availability, dict(kept.labels), engine_id, leaderless=leaderless
        )
    availability, actual_labels = labels.observed(node, spec)
    return MemberState(
        verdict,
        detail,
        node.id,
        node.role,
        availability,
        actual_labels,
        engine_id,
        spec.hostname or node.hostname,
    )


def _list_nodes(manager: Manager | OperationError, access: Access) -> tuple[list[Node], OperationError | None]:
    """Return all nodes and None, or an empty list and the error if no manager could list them."""
    if isinstance(manager, OperationError):
        return [], manager
    try:
        return nodes.list_nodes(manager.engine, Deadline.after(REPORT_TIMEOUT, access.clock)), None
    except OperationError as error:
        return [], error


def judge(
    spec: MemberSpec,
    cluster_id: str,
    own: LocalSwarm | OperationError,
    node: Node | None,
    *,
    listed: bool,
    cluster_on_disk: Callable[[str], str],
    recorded_id: str = "",
    recorded_engine: str = "",
    ghosts: Sequence[Node] = (),
) -> tuple[Verdict | Literal["leaderless"], str]:
    """Return the verdict on a member, and the reason for it.

    ``own`` is the state that the member's engine reports. ``node`` is its node object, and ``listed`` says whether a
    manager returned the node list. Without that list, an otherwise healthy member is "leaderless". ``cluster_on_disk``
    reads the swarm id from the node certificate, the only place where a worker has it.

    A node id other than ``recorded_id`` is drift, and so are ``ghosts`` (stale nodes at the member's address). An engine
    that is in no swarm and whose id is not ``recorded_engine`` indicates a rebuilt machine.
    """
    if isinstance(own, OperationError):
        swarm_view = f"; the swarm lists it as {node.state}" if node is not None else ""
        return "unreachable", (own.cause.partition("\n")[0] or own.action) + swarm_view
    if own.state == "inactive":
        if recorded_engine and own.engine_id != recorded_engine:
            return "rebuilt", "a different machine responds at the node's address and is in no swarm"
        return "left", "the node's engine is in no swarm"
    if own.state == "locked":
        return "locked", "the node's engine is waiting for the unlock key"
    is_member = node is not None and node.id == own.node_id
    if not is_member:
        try:
            actual_swarm = own.cluster_id or cluster_on_disk(own.root)
        except OperationError as error:
            return "unreachable", str(error).partition("\n")[0]
        if actual_swarm and actual_swarm != cluster_id:
            return "foreign", f"the node is in another swarm, {actual_swarm}"
        # An engine whose swarm component fails to start reports no node id, so assume the recorded one.
        is_member = node is not None and not own.node_id and own.state == "error"
    if own.state in ("pending", "error") and (is_member or not listed or not (own.node_id or recorded_id)):
        pending = own.state == "pending"
        reason = (
            "the node's engine is trying to reach the managers" if pending else "the node's engine reports no cause"
        )
        return cast(Verdict, own.state), own.error or reason
    if not listed:
        return "leaderless", own.error.partition("\n")[0] or "no manager responded"
    if node is None or not is_member:
        if not own.node_id:
            return "removed", f"the engine is no longer node {recorded_id}"
        return "removed", f"the engine is node {own.node_id}, which the swarm does not list"
    return compare(spec, node, recorded_id, ghosts, own.hostname)


def with_stale_address(verdict: V, detail: str, stale: str) -> tuple[V | Literal["drifted"], str]:
    """Add the result of :func:`addresses.drift` to a verdict. The swarm itself lists such a worker as ready."""
    if not stale or verdict == "foreign":
        return verdict, detail
    return "drifted" if verdict == "ok" else verdict, "; ".join(filter(None, (detail, stale)))


def taken_identity(other: Node) -> tuple[Verdict, str]:
    """Return the verdict on a member whose engine has another node's identity (see :func:`nodes.identity_owner`)."""
    owner = f"{other.hostname} at {other.address}"
    return "removed", f"the engine has the identity of node {other.id}, which is {owner}"


def compare(
    spec: MemberSpec, node: Node, recorded_id: str = "", ghosts: Sequence[Node] = (), own_name: str = ""
) -> tuple[Verdict, str]:
    """Compare a node object and the engine's host name ``own_name`` with the spec: ok, drifted or not_ready."""
    if not node.is_ready:
        message = node.state_reason
        return "not_ready", f"the swarm lists the node as {node.state}{f': {message}' if message else ''}"
    if node.is_unreachable_manager:
        if node.is_being_demoted:
            return "not_ready", "a restart interrupted the demotion: the node is a worker but still a Raft member"
        return "not_ready", "the leader cannot reach this manager"
    differences = []
    if recorded_id and node.id != recorded_id:
        differences.append(f"node id {node.id}, recorded {recorded_id}")
    if ghosts:
        differences.append(f"stale node of an earlier machine: {', '.join(ghost.id for ghost in ghosts)}")
    if other := next((name for name in (own_name, node.hostname) if hostname.differs(spec, name)), ""):
        differences.append(f"host name {other}, declared {spec.hostname}")
    if node.role != spec.role:
        differences.append(f"role {node.role}, declared {spec.role}")
    availability, actual_labels = labels.observed(node, spec)
    if availability != spec.availability:
        differences.append(f"availability {availability}, declared {spec.availability}")
    if actual_labels != dict(spec.labels):
        differences.append(f"labels {actual_labels}, declared {dict(spec.labels)}")
    reason = manual_drain.reason_of(node)
    drain_note = "" if reason is None else f"drained by hand: {reason}"
    return ("drifted", "; ".join(differences)) if differences else ("ok", drain_note)
