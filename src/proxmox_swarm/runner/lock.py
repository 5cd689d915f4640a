"""Pulumi's stack locks, and the error for a stack that is locked."""

from __future__ import annotations

import re
import socket
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.sessions import is_pulumi_process

#: A lock as the Pulumi CLI prints it (measured with 3.259.0).
_LOCK = re.compile(r": created by (?P<username>.*)@(?P<hostname>\S+) \(pid (?P<pid>\d+)\) at (?P<timestamp>\S+)$", re.M)
#: Pulumi Cloud's refusal, which names no holder (pkg/backend/httpstate, ConflictingUpdateError).
_CONFLICT = re.compile(r"^error: .*\[409\] Conflict: Another update is currently in progress", re.M)
WAIT_OPTION = "--lock-timeout"


class Locked(CommandError):
    """Another run has the stack. ``is_stale`` means that it ran on this machine and has died."""

    def __init__(self, problem: str, advice: str, *, is_stale: bool = False) -> None:
        self.problem, self.advice, self.is_stale = problem, advice, is_stale
        super().__init__(f"{problem}. {advice}")


class StateChanged(CommandError):
    """Another run has changed the state since this run read it."""

    def __init__(self, stack: str) -> None:
        super().__init__(
            f"another run has changed the state of stack {stack} in the meantime. Run the same command again"
        )


@dataclass(frozen=True)
class Lock:
    """A stack lock: the process that took it, and when."""

    pid: int
    username: str
    hostname: str
    since: str

    @classmethod
    def of(cls, fields: dict[str, Any]) -> Lock:
        """Parse a lock as the backend stores it or the CLI reports it."""
        since = str(fields.get("timestamp", ""))
        # Python cannot parse nanoseconds.
        if moment := re.fullmatch(r"(.{19})(?:\.\d+)?(Z|[+-]\d\d:\d\d)", since):
            since = f"{datetime.fromisoformat(''.join(moment.groups())).astimezone():%Y-%m-%d %H:%M}"
        return cls(int(fields["pid"]), str(fields.get("username")), str(fields.get("hostname")), since)

    @property
    def is_here(self) -> bool:
        """Whether the lock's process ran on this machine."""
        return self.hostname == socket.gethostname()

    @property
    def is_stale(self) -> bool:
        """Whether the lock's process is known to have ended."""
        return self.is_here and not is_pulumi_process(self.pid)


def locks_in(output: str) -> list[Lock]:
    """Return the locks named in the Pulumi CLI's output. The list is empty if the CLI failed for another reason."""
    return [Lock.of(match.groupdict()) for match in _LOCK.finditer(output)]


def refusal_in(stack: str, output: str) -> Locked | None:
    """Return the error for a subcommand that was refused because of a lock, or None if it failed for another reason."""
    if locks := locks_in(output):
        return locked_error(stack, min(locks, key=lambda lock: lock.is_stale))
    if _CONFLICT.search(output):
        return Locked(f"stack {stack} is locked by another update in Pulumi Cloud", _wait_or_cancel(stack))
    return None


def locked_error(stack: str, lock: Lock) -> Locked:
    """Return the error for a locked stack: who holds the lock, since when, and how to release it."""
    problem = f"stack {stack} is locked by {lock.username} on {lock.hostname} since {lock.since} (process {lock.pid})"
    if lock.is_stale:
        return Locked(f"{problem}, which has ended", "Run the same command again to release the lock", is_stale=True)
    if lock.is_here:
        return Locked(
            f"{problem}, which is this machine",
            f"Wait for that run, or stop it (`kill -INT {lock.pid}` lets running steps finish), then retry",
        )
    return Locked(problem, _wait_or_cancel(stack))


def _wait_or_cancel(stack: str) -> str:
    return f"Wait for that run. If it has died, run `{hints.pulumi(stack, 'cancel', '--yes')}` and retry"
