"""Raft quorum arithmetic: the size of a majority, and whether a manager can be removed or restarted. Pure functions."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from proxmox_swarm.common.plural import counted
from proxmox_swarm.swarm.engine.node_view import Node


def majority(managers: int) -> int:
    """Return the number of reachable managers that a quorum requires."""
    return managers // 2 + 1


@dataclass(frozen=True)
class Quorum:
    """The number of managers in Raft, and how many of them are reachable."""

    managers: int
    reachable: int

    @property
    def margin(self) -> int:
        """The number of reachable managers that can fail without losing the quorum; negative if it is already lost."""
        return self.reachable - majority(self.managers)

    @property
    def tolerance(self) -> str:
        """The margin as text for messages."""
        if self.margin < 0:
            return "NO QUORUM"
        return f"can lose {self.margin}" if self.margin else "no fault tolerance left"

    def __str__(self) -> str:
        managers = counted(self.managers, "manager")
        return f"{self.reachable} of {managers} reachable, {majority(self.managers)} needed, {self.tolerance}"


def quorum_of(nodes: Iterable[Node]) -> Quorum:
    """Count the Raft members and the reachable managers among the node objects."""
    managers = [node for node in nodes if node.in_raft]
    return Quorum(len(managers), sum(node.is_reachable_manager for node in managers))


def can_remove(quorum: Quorum, *, reachable: bool) -> str | None:
    """Return why a manager must not leave Raft, or None if it may. ``reachable`` describes that manager.

    The removal itself requires the current quorum, and the remaining managers must form a quorum afterwards.
    """
    if quorum.margin < 0:
        return f"the swarm has no quorum ({quorum})"
    if quorum.managers <= 1:
        return "this node is the last manager"
    after = Quorum(quorum.managers - 1, quorum.reachable - (1 if reachable else 0))
    if after.margin < 0:
        needed = majority(after.managers)
        managers = counted(after.managers, "manager")
        return f"without this node, {after.reachable} of {managers} would be reachable, {needed} needed"
    return None


def can_pause(quorum: Quorum, *, reachable: bool) -> str | None:
    """Return why a manager must not go down temporarily (for an engine restart), or None if it may.

    A swarm with one or two managers has no fault tolerance. Its managers may still restart one at a time while all are
    reachable: the swarm accepts no changes during the restart, but loses nothing.
    """
    if not reachable:
        return None
    if quorum.managers <= 2 and quorum.reachable == quorum.managers:
        return None
    if quorum.margin <= 0:
        return f"without this node, the swarm would have no quorum ({quorum})"
    return None
