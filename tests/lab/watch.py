"""Monitors that observe a cluster during a change. They query engines and disks, never the code under test.

`QuorumWatch` polls every manager's engine twice a second. `Probe` writes continuously to a replicated service.
"""

from __future__ import annotations

import itertools
import json
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from tests.lab.probe import Probe
from tests.lab.project import ADDRESS, MANAGERS, Project
from tests.lab.stream import Stream

__all__ = ["Answer", "Observation", "Probe", "QuorumWatch", "moments"]

HERE = Path(__file__).parent
POLL_INTERVAL = 0.5
#: Seconds until an answer is stale. An engine without a leader takes a second per answer; see engine_poller.py.
MAX_AGE = 2.0
#: A separate connection to each machine, which times out quickly if the machine goes offline.
SSH = (
    "ssh", "-o", "ConnectTimeout=5", "-o", "ServerAliveInterval=1", "-o", "ServerAliveCountMax=3", "-o", "LogLevel=ERROR",
)  # fmt: skip


@dataclass(frozen=True)
class Answer:
    """One response of a manager's engine. ``at`` is ``time.time()``; machines and tests share a clock."""

    at: float
    manager: str
    #: whether the engine considers itself an active manager
    control: bool
    #: whether the leader can reach each Raft member, by name; None if the engine knows no leader
    raft: dict[str, bool] | None


@dataclass(frozen=True)
class Observation:
    """The state of the managers at one point in time."""

    at: float
    #: the managers listed as reachable; without a leader, the engines that respond as managers
    reachable: frozenset[str]
    #: the number of Raft members; None without a leader
    in_raft: int | None
    leader_known: bool


def moments(answers: Iterable[Answer]) -> list[Observation]:
    """Return the state at the time of each answer, based on every manager's latest answer within `MAX_AGE`."""
    newest: dict[str, Answer] = {}
    found: list[Observation] = []
    for answer in sorted(answers, key=lambda a: a.at):
        newest[answer.manager] = answer
        fresh = [a for a in newest.values() if answer.at - a.at <= MAX_AGE]
        listing = max((a for a in fresh if a.raft is not None), key=lambda a: a.at, default=None)
        if listing is not None and listing.raft is not None:
            reachable = frozenset(name for name, reached in listing.raft.items() if reached)
            found.append(Observation(answer.at, reachable, len(listing.raft), leader_known=True))
        else:
            up = frozenset(a.manager for a in fresh if a.control)
            found.append(Observation(answer.at, up, None, leader_known=False))
    return found


class QuorumWatch:
    """Polls every manager's engine twice a second during a ``with`` block.

    A process on each manager queries the local engine socket: a ping for the engine's role, and the node list for the
    leader's view. An offline manager yields no answers, and polling resumes when it returns.
    """

    def __init__(self, swarm: Project, managers: Iterable[str] = MANAGERS) -> None:
        self._swarm = swarm
        self._managers = tuple(managers)
        self._answers: deque[Answer] = deque()
        self._streams: list[Stream] = []

    def __enter__(self) -> Self:
        script = (HERE / "engine_poller.py").read_text()
        for name in self._managers:
            command = (
                *SSH,
                f"ansible@{ADDRESS[name]}",
                f"sudo -n python3 -S -u - {POLL_INTERVAL} <<'END'\n{script}\nEND",
            )
            self._streams.append(
                Stream(
                    lambda command=command: self._swarm.open(*command),  # type: ignore[misc]
                    lambda line, name=name: self._record_answer(name, line),  # type: ignore[misc]
                    pause=0.3,
                )
            )
        self._await_all()
        return self

    def __exit__(self, *_: object) -> None:
        for stream in self._streams:
            stream.stop()
        self._streams.clear()

    def _await_all(self) -> None:
        """Wait for an answer from every manager, so that no event is missed. Offline managers are not an error."""
        limit = time.monotonic() + 30
        while {a.manager for a in tuple(self._answers)} != set(self._managers) and time.monotonic() < limit:
            time.sleep(0.05)

    def _record_answer(self, manager: str, line: str) -> None:
        with suppress(ValueError, KeyError):  # a truncated line
            result = json.loads(line)
            self._answers.append(Answer(result["at"], manager, result["control"], result["raft"]))

    def moments(self, since: float = 0.0) -> list[Observation]:
        """Return the observations at or after ``since`` (``time.time()``)."""
        return [moment for moment in moments(tuple(self._answers)) if moment.at >= since]

    def fewest(self, since: float = 0.0) -> Observation:
        """Return the first moment with the fewest reachable managers."""
        return min(self.moments(since), key=lambda moment: len(moment.reachable))

    def most_offline(self, since: float = 0.0) -> frozenset[str]:
        """Return the largest set of managers that were offline at the same time."""
        return max((frozenset(self._managers) - m.reachable for m in self.moments(since)), key=len)

    def leaderless(self, since: float = 0.0) -> float:
        """Return the longest time, in seconds, without a known leader: an election or a lost quorum."""
        longest, start_time = 0.0, None
        for moment in self.moments(since):
            if moment.leader_known:
                start_time = None
            else:
                start_time = moment.at if start_time is None else start_time
                longest = max(longest, moment.at - start_time)
        return longest

    def longest_poll_gap(self, since: float = 0.0) -> float:
        """Return the longest gap between answers, in seconds. It limits how reliable the other results are."""
        times = [moment.at for moment in self.moments(since)]
        return max((later - earlier for earlier, later in itertools.pairwise(times)), default=float("inf"))

    def summary(self, since: float = 0.0) -> str:
        """Return a one-line summary for assertion messages."""
        fewest = self.fewest(since)
        return (
            f"fewest reachable {len(fewest.reachable)} ({', '.join(sorted(fewest.reachable))}) at {fewest.at:.1f}, "
            f"no leader for {self.leaderless(since):.1f} s, longest poll gap {self.longest_poll_gap(since):.1f} s, "
            f"{len(self.moments(since))} answers"
        )
