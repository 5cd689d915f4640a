"""Pulumi's stack locks, and the error for a stack that is locked."""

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
        """Parse a lock as the backend stores it or the CLI reports it."""
        since = str(kept.get("timestamp", ""))
        # Nanoseconds are more than Python reads.
        if moment := re.fullmatch(r"(.{19})(?:\.\d+)?(Z|[+-]\d\d:\d\d)", since):
            since = f"{datetime.fromisoformat(''.join(moment.groups())).astimezone():%Y-%m-%d %H:%M}"
        return cls(int(kept["pid"]), str(kept.get("username")), str(kept.get("hostname")), since)

    @property
    def is_here(self) -> bool:
        """Whether the lock's process ran on this machine."""
        return self.hostname == socket.gethostname()


def locks_in(said: str) -> list[Lock]:
    """The locks named in the CLI's output; none if it failed for another reason."""
    return [Lock.of(found.groupdict()) for found in _TOLD.finditer(said)]


def locked_error(stack: str, lock: Lock) -> CommandError:
    """The error for a locked stack: who holds the lock, since when, and what to do if that run is dead."""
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
