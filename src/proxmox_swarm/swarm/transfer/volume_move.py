"""Check and transfer the data of one volume or path. The whole move is in :mod:`proxmox_swarm.swarm.transfer.move`.

The original is kept. After an interruption, the target has either the complete copy or none; see
host/remote/volume_data.py.
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from proxmox_swarm.common.meter import Meter, format_size
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.transfer.volume_data import DataPath, Measurement, VolumeData

_NEW_FOLDER = (stat.S_IFDIR | 0o755, 0, 0)


@dataclass(frozen=True)
class Copy:
    """The copy of data to another node. ``original`` and ``present`` were measured before any service was stopped.

    With ``replace``, different data on the target is deleted. Otherwise it is kept under another name.
    """

    source: DataPath
    original: Measurement
    to: DataPath
    present: Measurement
    labels: Mapping[str, str] = field(default_factory=dict)
    replace: bool = False

    def is_done(self, data: VolumeData) -> bool:
        """Return whether the target has exactly the source's data now, for example from an interrupted run."""
        if self.original.sha256 != self.present.sha256:
            return False
        return data.measure(self.source, contents=True).sha256 == data.measure(self.to, contents=True).sha256

    def run(self, data: VolumeData, say: Callable[[str], None], require_unused: Callable[[], None]) -> None:
        """Copy the data, verify every byte, and install the copy. Raises SwarmError, HostError."""
        source, to, done = self.source.node.node, self.to.node.node, self.is_done(data)
        if done:
            data.clear(self.to)
        else:
            say(f"copying {self.source} from {source} to {to}: {self.original}")
            data.copy(self.source.node, self.original, self.to, say)
            say("copied; verifying the copy against the original")
        verified = data.measure(self.source, contents=True, meter=self._verifying(self.source, say))
        require_unused()
        aside = "" if self.replace or done else _set_aside(self.to, self.present, say)
        if not data.place(self.to, verified.sha256, self.labels, aside, self._verifying(self.to, say)):
            raise SwarmError(
                f"copying {self.source} to {to}",
                cause=f"the copy differs from the original on {source}: the data was modified during the move",
                hint="Stop the process that writes to it, then run this command again.",
            )
        say(f"{self.to} on {to}: {verified}, {'already present' if done else 'copied'} and verified identical")

    def _verifying(self, path: DataPath, say: Callable[[str], None]) -> Meter:
        return Meter(say, f"{path}: verifying on {path.node.node}", self.original.content_size)


@dataclass(frozen=True)
class EmptyStart:
    """An empty start on another node. ``owner`` is that of the original, if it is known."""

    to: DataPath
    present: Measurement
    owner: Sequence[int] = ()

    def run(self, data: VolumeData, say: Callable[[str], None], require_unused: Callable[[], None]) -> None:
        """Set aside what the target has. Create a missing path; Docker creates a missing volume. Raises HostError."""
        require_unused()
        present = data.measure(self.to)
        if present.entries or not (present.owner or self.to.volume):
            data.empty(self.to, self.owner or present.owner or _NEW_FOLDER, _set_aside(self.to, present, say))
        say(f"{self.to} starts empty on {self.to.node.node}")


def lack_of_space(copies: Sequence[Copy]) -> str:
    """Describe the space that the target lacks for all of these copies together, or return ""."""
    needed = [copy for copy in copies if copy.original.sha256 != copy.present.sha256]
    for copy in needed:
        disk, node = copy.present, copy.to.node.node
        together = [other.original for other in needed if other.present.device == disk.device]
        used, entries = sum(one.used for one in together), sum(one.entries for one in together)
        if used > disk.free:
            return f"the data needs {format_size(used)}, but {node} has only {format_size(disk.free)} free"
        if disk.free_entries is not None and entries > disk.free_entries:
            return f"the data needs {entries} inodes, but {node} has only {disk.free_entries} free"
    return ""


def _set_aside(to: DataPath, present: Measurement, say: Callable[[str], None]) -> str:
    """Return the suffix for the target's previous data. The name is printed first, so that a kill cannot hide it."""
    suffix = f".before-move-{datetime.now(UTC):%Y%m%d-%H%M%S}"
    if present.entries:
        say(f"keeping the previous {to} on {to.node.node} ({present}) as {to.volume or present.path}{suffix}")
    return suffix
