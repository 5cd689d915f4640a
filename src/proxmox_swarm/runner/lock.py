"""A stack's lock: who holds it, and what a person is told who comes second."""

from __future__ import annotations

import re
import socket
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError

#: How the CLI tells of each lock (measured with 3.259.0).
_TOLD = re.compile(r": created by (?P<username>.*)@(?P<hostname>\S+) \(pid (?P<pid>\d+)\) at (?P<timestamp>\S+)$", re.M)


@dataclass(frozen=True)
class Lock:
    """One lock: the process that took it, and when."""

    pid: int
    username: str
    hostname: str
    since: str

    @classmethod
    def of(cls, kept: dict[str, Any]) -> Lock:
        """Out of what the CLI keeps in the backend, or has told."""
        since = str(kept.get("timestamp", ""))
        # Nanoseconds are more than Python reads.
        if moment := re.fullmatch(r"(.{19})(?:\.\d+)?(Z|[+-]\d\d:\d\d)", since):
            since = f"{datetime.fromisoformat(''.join(moment.groups())).astimezone():%Y-%m-%d %H:%M}"
        return cls(int(kept["pid"]), str(kept.get("username")), str(kept.get("hostname")), since)

    @property
    def is_here(self) -> bool:
        """Whether this machine can say if the process lives."""
        return self.hostname == socket.gethostname()


def told_in(said: str) -> list[Lock]:
    """The locks that the CLI names in what it said; none where it failed of something else."""
    return [Lock.of(found.groupdict()) for found in _TOLD.finditer(said)]


def refusal(stack: str, lock: Lock) -> CommandError:
    """What the second of two people is told: who is at work, since when, and what to do if that run is dead."""
    who = (
        f"stack {stack} is being changed by {lock.username} on {lock.hostname} since {lock.since} (process {lock.pid})"
    )
    if lock.is_here:
        return CommandError(
            f"{who}, this machine. Wait for it, or end it (`kill -INT {lock.pid}` lets it finish what has begun), "
            "then run this again"
        )
    return CommandError(
        f"{who}. Wait for that run. If it is dead: `{hints.pulumi(stack, 'cancel', '--yes')}`, then run this again"
    )
