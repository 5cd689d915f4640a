"""What can go wrong with a swarm. As with hosts: what was tried, where, what came back, what to do now."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from proxmox_swarm.common.errors import HostError, OperationError

__all__ = [
    "BackupUnusable",
    "DrainTimeout",
    "EngineError",
    "ForeignSwarm",
    "HostError",
    "JoinFailed",
    "LockBusy",
    "MachineOff",
    "NoManager",
    "OperationError",
    "PortsClosed",
    "QuorumAtRisk",
    "RebuildRefused",
    "RecoveryRefused",
    "RoleTimeout",
    "RotationFailed",
    "SplitDeclaration",
    "StackUnreadable",
    "SwarmError",
    "SwarmLocked",
    "none_if_missing",
]

T = TypeVar("T")


class SwarmError(OperationError):
    """Anything that failed in or about a swarm."""


class EngineError(SwarmError):
    """The engine answered a request with an HTTP error. ``status`` is its code, ``message`` its text."""

    def __init__(self, status: int, message: str, *, target: str = "", action: str = "asking the engine") -> None:
        self.status = status
        self.message = message
        super().__init__(action, target=target, cause=f"{message} (HTTP {status})")


def none_if_missing(request: Callable[[], T]) -> T | None:
    """The answer to a request about one object; None where the engine has no such object (HTTP 404)."""
    try:
        return request()
    except EngineError as error:
        if error.status == 404:
            return None
        raise


class NoManager(SwarmError):
    """None of the managers known to us can take a request for this swarm."""


class QuorumAtRisk(SwarmError):
    """The change would leave the managers without a majority."""


class ForeignSwarm(SwarmError):
    """The node is in another swarm than the declared one."""


class SplitDeclaration(SwarmError):
    """Declared managers are in different swarms."""


class SwarmLocked(SwarmError):
    """The node's swarm state is encrypted and waits for its unlock key."""


class JoinFailed(SwarmError):
    """The node did not become a member."""


class PortsClosed(SwarmError):
    """Ports that a member needs do not get through."""


class RoleTimeout(SwarmError):
    """A promotion or demotion did not complete in its time."""


class RotationFailed(SwarmError):
    """A token, key or CA could not be rotated now, or its rotation did not come to its end in time."""


class DrainTimeout(SwarmError):
    """Tasks did not end in their time on a drained node."""


class LockBusy(SwarmError):
    """Another operation on the same cluster did not end in time."""


class BackupUnusable(SwarmError):
    """A backup that is damaged, or of another swarm, or of another node."""


class MachineOff(SwarmError):
    """A node's VM was shut down and did not start again."""


class RebuildRefused(SwarmError):
    """Rebuilding the swarm's only manager would lose the swarm's state."""


class RecoveryRefused(SwarmError):
    """Forcing a new cluster would do harm now, or is not called for."""


class StackUnreadable(SwarmError):
    """A Compose file that cannot be deployed, for a reason that is known before any node is asked."""
