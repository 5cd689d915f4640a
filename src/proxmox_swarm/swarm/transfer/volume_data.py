"""Measure volumes and bind-mounted paths, and copy them between nodes. The nodes run host/remote/volume_data.py."""

from __future__ import annotations

import itertools
import posixpath
import stat
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from proxmox_swarm.common.meter import Meter, format_size
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.common.plural import counted
from proxmox_swarm.host.piped_script import run_with_output_of
from proxmox_swarm.host.script import run_script, run_with_progress
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

CONNECT_TIMEOUT = 20.0
#: Seconds allowed for reading a whole volume.
READ_TIMEOUT = 4 * 3600.0
#: Owners are stored as numeric ids, because a container's user names differ from the node's.
TAR = (
    *("tar", "--create", "--format=posix", "--sparse", "--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*"),
    *("--warning=no-file-ignored", "--no-unquote"),
)


@dataclass(frozen=True)
class DataPath:
    """A folder or file on a node. ``volume`` is the name of the volume that dockerd stores there, if any."""

    node: Target
    path: str
    volume: str = ""
    #: The arguments of ``mount``, for a volume whose device dockerd mounts at the path only while a container uses it.
    device: tuple[str, ...] = ()

    def __str__(self) -> str:
        return self.volume or self.path


@dataclass(frozen=True)
class Measurement:
    """The measurements of a :class:`DataPath`.

    ``entries`` counts files and directories. ``size`` is their size in bytes, and ``used`` their disk usage. ``sha256``
    covers the metadata, and the file contents too if they were read. ``path`` has no symbolic links. ``owner`` is its
    mode, user and group, and is empty if the path is missing. ``mount_points`` are those at or below the path.

    ``device`` identifies the file system, which has room for ``free`` bytes and ``free_entries`` files (None: no limit).
    """

    entries: int
    size: int
    used: int
    free: int
    sha256: str
    path: str
    owner: Sequence[int]
    mount_points: Sequence[str] = ()
    device: int = 0
    free_entries: int | None = None

    @property
    def content_size(self) -> int:
        """An estimate of the bytes in the files, without their holes."""
        return min(self.size, self.used)

    def __str__(self) -> str:
        return f"{format_size(self.size)} in {counted(self.entries, 'file or folder', 'files and folders')}"


class VolumeData(Protocol):
    """Operations on the data of volumes and bind mounts. Each method raises HostError.

    Data that is replaced is kept under its name plus the suffix ``aside``. It is deleted if that suffix is "".
    A ``meter`` gets the number of bytes that have been read for a checksum.
    """

    def measure(self, data: DataPath, *, contents: bool = False, meter: Meter | None = None) -> Measurement:
        """Measure the data. Missing data is reported as empty. With ``contents``, also hash the file contents."""

    def copy(self, source: Target, data: Measurement, to: DataPath, say: Callable[[str], None]) -> None:
        """Copy measured data to a staging directory on another node, and report the progress."""

    def place(
        self, to: DataPath, sha256: str, labels: Mapping[str, str], aside: str, meter: Meter | None = None
    ) -> bool:
        """Install the staged copy if its checksum matches, and return whether it matched.

        If there is no staged copy, check the existing data and register the volume with dockerd.
        """

    def empty(self, to: DataPath, owner: Sequence[int], aside: str) -> None:
        """Install an empty folder or file that has this mode, user and group."""

    def stage(self, to: DataPath, owner: Sequence[int]) -> str:
        """Create an empty staged copy for the caller to fill, and return its path."""

    def install(self, to: DataPath, labels: Mapping[str, str], aside: str) -> bool:
        """Install the staged copy without a check, and return whether there was data to keep."""

    def clear(self, to: DataPath) -> None:
        """Remove a staged copy that was not installed."""


class SshVolumeData:
    """The implementation of :class:`VolumeData` over SSH. An operation whose connection breaks is repeated."""

    def measure(self, data: DataPath, *, contents: bool = False, meter: Meter | None = None) -> Measurement:  # noqa: D102 - see VolumeData
        return Measurement(**_run(data, "measure", f"reading {data}", meter, contents=contents))

    def copy(self, source: Target, data: Measurement, to: DataPath, say: Callable[[str], None]) -> None:  # noqa: D102
        folder, member = (data.path, ".") if stat.S_ISDIR(data.owner[0]) else posixpath.split(data.path)
        argv = [*TAR, f"--directory={folder}", "--", member]
        args = {"do": "receive", "path": to.path, "volume": to.volume, "member": member}
        attempts = itertools.count()
        writer, reader, what = connect(source, CONNECT_TIMEOUT), connect(to.node, CONNECT_TIMEOUT), f"copying {to}"

        @repeatable
        def attempt() -> None:
            if next(attempts):
                say(f"{to}: the copy to {to.node.node} was interrupted, and starts again")
            meter = Meter(say, f"{to}: copying to {to.node.node}", data.content_size)
            run_with_output_of(writer, argv, reader, "volume_data", args, what=what, passed=meter.add, say=say)

        attempt()

    def place(  # noqa: D102
        self, to: DataPath, sha256: str, labels: Mapping[str, str], aside: str, meter: Meter | None = None
    ) -> bool:
        description = f"installing the copy of {to}"
        return bool(_run(to, "place", description, meter, expected=sha256, labels=dict(labels), aside=aside)["placed"])

    def empty(self, to: DataPath, owner: Sequence[int], aside: str) -> None:  # noqa: D102
        _run(to, "empty", f"creating an empty {to}", owner=list(owner), aside=aside)

    def stage(self, to: DataPath, owner: Sequence[int]) -> str:  # noqa: D102
        return str(_run(to, "stage", f"preparing a copy of {to}", owner=list(owner))["path"])

    def install(self, to: DataPath, labels: Mapping[str, str], aside: str) -> bool:  # noqa: D102
        description = f"installing the copy of {to}"
        inode = _run(to, "identify", description)["inode"]
        return bool(_run(to, "install", description, labels=dict(labels), aside=aside, inode=inode)["kept"])

    def clear(self, to: DataPath) -> None:  # noqa: D102
        _run(to, "clear", f"removing the unfinished copy of {to}")


def _run(data: DataPath, do: str, description: str, meter: Meter | None = None, **more: object) -> dict[str, Any]:
    args = {"do": do, "path": data.path, "volume": data.volume, "device": data.device, **more}
    host = connect(data.node, CONNECT_TIMEOUT)

    @repeatable
    def attempt() -> dict[str, Any]:
        try:
            if meter:
                return dict(run_with_progress(host, "volume_data", args, what=description, reached=meter.reach))
            return dict(run_script(host, "volume_data", args, what=description, timeout=READ_TIMEOUT))
        finally:
            args["wait"] = READ_TIMEOUT  # This attempt may go on with its work, and the next one must wait for that.

    return attempt()


SSH_DATA: VolumeData = SshVolumeData()
