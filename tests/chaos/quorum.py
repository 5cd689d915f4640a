"""Pure functions that find a quorum loss in the samples of a :class:`tests.lab.watch.QuorumWatch`."""

from __future__ import annotations

from collections.abc import Sequence

from tests.lab.watch import Observation

#: For this many seconds after a manager dies, the others may still report it as reachable.
DETECTION_DELAY = 20.0
#: Elections of a loaded machine take several rounds.
ELECTION_TIMEOUT = 45.0


def majority(managers: int) -> int:
    """Return the number of managers that a quorum needs."""
    return managers // 2 + 1


def describe_loss(seen: Sequence[Observation], victim: str = "", injected_at: float = 0.0) -> str:
    """Describe the quorum loss. Empty if the quorum was kept, or if the fault itself removed the majority.

    ``victim`` is the manager, if any, that the fault hit at ``injected_at`` (``time.time()``).
    """
    if victim and _needed_for_quorum(seen, victim, injected_at):
        seen = [moment for moment in seen if moment.at < injected_at]
    known = [moment for moment in seen if moment.leader_known and moment.in_raft is not None]
    for moment in known:
        if len(moment.reachable) >= majority(moment.in_raft or 0):
            continue
        if victim and _lost_before_detection(known, victim, injected_at, moment):
            return ""
        return f"{len(moment.reachable)} of {moment.in_raft} managers reachable, {majority(moment.in_raft or 0)} needed"
    leaderless_seconds = _leaderless(seen)
    return f"no leader for {leaderless_seconds:.0f} s" if leaderless_seconds > ELECTION_TIMEOUT else ""


def _needed_for_quorum(seen: Sequence[Observation], victim: str, injected_at: float) -> bool:
    """Whether the managers had no majority without the victim when the fault was injected."""
    before = [moment for moment in seen if moment.at <= injected_at and moment.in_raft is not None]
    if not before:
        return False
    last = before[-1]
    return len(last.reachable - {victim}) < majority(last.in_raft or 0)


def _lost_before_detection(known: Sequence[Observation], victim: str, injected_at: float, lost: Observation) -> bool:
    """Whether another manager went offline before the victim's failure could be detected."""
    gone = (
        {name for moment in known if moment.at <= injected_at for name in moment.reachable} - lost.reachable - {victim}
    )
    last_seen = [moment.at for moment in known if moment.at <= lost.at and gone & moment.reachable]
    return bool(last_seen) and injected_at <= max(last_seen) <= injected_at + DETECTION_DELAY


def _leaderless(seen: Sequence[Observation]) -> float:
    longest, started = 0.0, None
    for moment in seen:
        if moment.leader_known:
            started = None
        else:
            started = moment.at if started is None else started
            longest = max(longest, moment.at - started)
    return longest
