"""The reasons why a service is not running with its node-local data, and the user's choices for each."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import Literal

from proxmox_swarm.swarm.data import mounts

Cause = Literal["down", "drained", "paused", "missing", "unlabeled", "ineligible", "moving", "away", "left-behind"]

_WAITS = "waits for {node}, the home of {data}: "
_TEXTS: dict[Cause, str] = {
    "down": _WAITS + "the node is down",
    "drained": _WAITS + "the node is drained",
    "paused": _WAITS + "the node is paused",
    "missing": _WAITS + "the node is no longer in the swarm",
    "unlabeled": _WAITS + "the node has lost the label that marks it as the home",
    "ineligible": _WAITS + "the service's own constraints or its image exclude that node",
    "moving": "waits for the unfinished move of {data} from {node} to {other}",
    "away": "runs on {other}, but {node} is the home of {data}",
    "left-behind": "runs on {other}, and has left {data} behind on {node}",
}


@dataclass(frozen=True)
class Remedy:
    """The arguments of a ``proxmox-swarm`` command, quoted for a shell, and the command's effect."""

    arguments: str
    effect: str
    #: If set, the arguments are a command to run on this node.
    node: str = ""


@dataclass(frozen=True)
class DataProblem:
    """A service's separation from the data with these ``keys``, which is on ``node``.

    ``other`` is the node that the service runs on, that the data is moving to, or that could run the service. It is "" if
    there is no such node.
    """

    cause: Cause
    keys: tuple[str, ...]
    node: str
    other: str = ""
    drained_manually: bool = False
    #: Whether other nodes are the home of other services' data with the same key.
    ambiguous: bool = False
    #: Whether the cluster has a backup service.
    has_backups: bool = False

    def __str__(self) -> str:
        data = ", ".join(map(mounts.describe, self.keys))
        return _TEXTS[self.cause].format(node=self.node, other=self.other or "an unmanaged node", data=data)

    @property
    def remedies(self) -> list[Remedy]:
        """The alternatives that solve the problem, with the safest first. None of them deletes data."""
        node, other = self.node, self.other
        if self.cause == "moving":
            return [
                self._move(other, "", "finishes an interrupted move; repeat its options, if it had any"),
                self._move(node, "--existing", "cancels the move"),
            ]
        if self.cause in ("away", "left-behind"):
            back = self._move(node, "--existing", f"returns it to the data on {node}, and keeps the other copy")
            stay = self._move(other, "--existing", f"keeps it on {other}, WITHOUT the data on {node}")
            return [back, stay] if other else [back]
        if self.cause == "unlabeled":
            return [self._move(node, "--existing", "restores the label")]
        if self.cause in ("down", "missing"):
            elsewhere = self._move(other, "--empty", f"starts it on {other} WITHOUT its data, if {node} is lost")
            if other and self.has_backups:
                restore = Remedy(
                    self._words("restore", other, ""), f"starts it on {other} with its last backup, if {node} is lost"
                )
                return [self._restore_home(), restore, elsewhere]
        else:
            elsewhere = self._move(other, "", f"copies its data to {other}, and starts it there")
        return [self._restore_home(), elsewhere] if other else [self._restore_home()]

    def _restore_home(self) -> Remedy:
        if self.cause == "down":
            return Remedy("status", f"shows how to bring {self.node} back")
        if self.cause == "missing":
            return Remedy("up", f"joins {self.node} again, if the settings declare it")
        if self.cause == "ineligible":
            return Remedy("up", f"starts it with its data, once its constraints and the labels allow {self.node}")
        if self.drained_manually:
            return Remedy(f"undrain {shlex.quote(self.node)}", f"starts it with its data, when {self.node} is ready")
        return Remedy("up", f"starts it with its data, if the settings declare {self.node} as active")

    def _move(self, to: str, option: str, effect: str) -> Remedy:
        """Return a move of the first key. The service's other data moves with it."""
        return Remedy(self._words("move", to, option), effect)

    def _words(self, verb: str, to: str, option: str) -> str:
        source = ["--from", self.node] if self.ambiguous else []
        return shlex.join(["volumes", verb, self.keys[0], "--to", to, *source, *option.split()])
