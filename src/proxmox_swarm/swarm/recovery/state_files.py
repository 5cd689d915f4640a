"""The swarm directory on a manager's disk: read the position of its Raft log, archive it, and restore it."""

from __future__ import annotations

import io
import tarfile
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any, Protocol

from proxmox_swarm.host.remote import raft_position
from proxmox_swarm.host.script import run_script, run_with_data
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import DOCKERD_TIMEOUT

KEY_FILE = "certificates/swarm-node.key"
#: A marker file in the swarm directory. It exists from the copy for a rebuild until that rebuild ends.
COPIED = "proxmox-swarm-copied"
CONNECT_TIMEOUT = 20.0
READ_TIMEOUT = 60.0
#: Seconds to transfer an archive. Raft state is usually a few megabytes.
TRANSFER_TIMEOUT = 600.0


@dataclass(frozen=True, order=True)
class RaftPosition:
    """The position of a manager's Raft log. A greater position is newer.

    ``commit`` is compared first, because forcing a new cluster drops all entries after it (swarmkit
    manager/state/raft/storage.go, loadAndStart), and committed entries are the same in all logs. Ties are broken as in
    an election, by term and then index, because dockerd writes the commit index with a short delay.
    """

    commit: int
    term: int
    index: int
    node_id: str = field(compare=False)
    written: int = field(compare=False)

    def __str__(self) -> str:
        ago = f"{self.written} s" if self.written < 120 else f"{self.written // 60} min"
        return (
            f"Raft state committed to entry {self.commit}, last entry {self.index}, term {self.term}, written {ago} ago"
        )


@dataclass(frozen=True)
class StateOnDisk:
    """The swarm directory under dockerd's data directory ``root``. ``position`` is None if there is no Raft state.

    ``attached`` means that dockerd loads this state when it starts. ``recovering`` means that a recovery on this node
    is unfinished. ``locked`` means that the keys are encrypted with the unlock key. ``docker`` is the state of dockerd's
    systemd unit.
    """

    root: str
    position: RaftPosition | None
    attached: bool
    recovering: bool
    locked: bool
    docker: str


@dataclass(frozen=True)
class Packed:
    """An archive of a swarm directory, and the position of its Raft log.

    ``locked`` means that the keys in the archive are encrypted with the unlock key.
    """

    data: bytes = field(repr=False)
    sha256: str
    position: RaftPosition | None = None
    locked: bool = False


class StateFiles(Protocol):
    """Operations on a node's swarm directory, under dockerd's data directory ``root``. Each raises HostError."""

    def look(self, target: Target) -> StateOnDisk:
        """Inspect the swarm directory. dockerd may be running."""

    def save(self, target: Target, root: str, *, detach: bool = False) -> Packed:
        """Stop dockerd, archive the swarm directory, and start dockerd again.

        With ``detach``, dockerd runs without its swarm until an init forces a new cluster.
        """

    def put(self, target: Target, root: str, packed: Packed, *, attached: bool = False) -> str | None:
        """Install an archive, detached unless ``attached``. Return where the previous directory was moved, if any."""

    def copy(self, target: Target, root: str, *, mark: bool) -> Packed:
        """Archive the swarm directory without stopping dockerd. ``mark`` creates the marker for a pending rebuild."""

    def is_marked(self, target: Target, root: str) -> bool:
        """Return whether the node has the marker for a pending rebuild."""

    def resume(self, target: Target, root: str) -> None:
        """Start dockerd if it is stopped, and remove the marker for a pending rebuild."""

    def read_key(self, target: Target, root: str) -> bytes:
        """Return the key file (the node's private key, with the Raft log keys in its headers), or b"" if missing."""

    def write_key(self, target: Target, root: str, key: bytes) -> None:
        """Replace the node's key file. dockerd must be running without its swarm."""

    def undo(self, target: Target, root: str) -> str | None:
        """Undo an unfinished recovery by reattaching the node's own state. Return where restored state was moved."""

    def set_aside(self, target: Target, root: str) -> str | None:
        """Restart dockerd without its swarm directory. Return where the directory was moved."""

    def finish(self, target: Target, root: str) -> None:
        """Restart dockerd to clear the force flag from memory, and mark the recovery as finished."""


def position_in(packed: bytes) -> RaftPosition | None:
    """Return the position of the Raft log in an archived swarm directory, or None if it contains no log."""
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        files = {member.name: member for member in archive if member.isreg()}
        logs = sorted(name for name in files if name.startswith("./raft/wal-v3-encrypted/") and name.endswith(".wal"))
        snapshots = [PurePosixPath(name).name for name in files if name.startswith("./raft/snap-v3-encrypted/")]
        contents = (content.read() for name in logs if (content := archive.extractfile(files[name])) is not None)
        found = raft_position.position(contents, snapshots)
    return RaftPosition(**found, written=0) if found else None


def key_in(packed: bytes) -> bytes:
    """Return the key file from an archived swarm directory, or b"" if it is missing."""
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        found = next((member for member in archive if member.name == f"./{KEY_FILE}"), None)
        content = archive.extractfile(found) if found is not None else None
        return content.read() if content is not None else b""


class SshStateFiles:
    """The implementation of :class:`StateFiles` over SSH."""

    def look(self, target: Target) -> StateOnDisk:  # noqa: D102 - StateFiles documents this and the following methods
        action = "reading the Raft state"
        with connect(target, CONNECT_TIMEOUT) as host:
            found = run_script(host, "raft_position", {}, what=action, timeout=READ_TIMEOUT)
        raft = found.pop("raft")
        return StateOnDisk(position=RaftPosition(**raft) if raft else None, **found)

    def save(self, target: Target, root: str, *, detach: bool = False) -> Packed:  # noqa: D102
        args = {"root": root, "save": True, "detach": detach, "timeout": DOCKERD_TIMEOUT}
        return _pack(target, args)

    def copy(self, target: Target, root: str, *, mark: bool) -> Packed:  # noqa: D102
        return _pack(target, {"root": root, "copy": True, "mark": mark})

    def is_marked(self, target: Target, root: str) -> bool:  # noqa: D102
        with connect(target, CONNECT_TIMEOUT) as host:
            return host.read_file(f"{root}/swarm/{COPIED}") is not None

    def resume(self, target: Target, root: str) -> None:  # noqa: D102
        _run_swarm_files(target, {"root": root, "resume": True, "timeout": DOCKERD_TIMEOUT}, b"", "starting dockerd")

    def put(self, target: Target, root: str, packed: Packed, *, attached: bool = False) -> str | None:  # noqa: D102
        args = {"root": root, "put": True, "attached": attached, "sha256": packed.sha256, "timeout": DOCKERD_TIMEOUT}
        result, _ = _run_swarm_files(target, args, packed.data, "installing the Raft state")
        moved_to: str | None = result["aside"]
        return moved_to

    def read_key(self, target: Target, root: str) -> bytes:  # noqa: D102
        with connect(target, CONNECT_TIMEOUT) as host:
            return host.read_file(f"{root}/swarm/{KEY_FILE}") or b""

    def write_key(self, target: Target, root: str, key: bytes) -> None:  # noqa: D102
        with connect(target, CONNECT_TIMEOUT) as host:
            host.write_file(f"{root}/swarm/{KEY_FILE}", key, 0o600)

    def undo(self, target: Target, root: str) -> str | None:  # noqa: D102
        result, _ = _run_swarm_files(
            target, {"root": root, "undo": True, "timeout": DOCKERD_TIMEOUT}, b"", "restoring the node's own Raft state"
        )
        moved_to: str | None = result["aside"]
        return moved_to

    def set_aside(self, target: Target, root: str) -> str | None:  # noqa: D102
        args = {"root": root, "aside": True, "timeout": DOCKERD_TIMEOUT}
        moved_to: str | None = _run_swarm_files(target, args, b"", "moving the Raft state aside")[0]["aside"]
        return moved_to

    def finish(self, target: Target, root: str) -> None:  # noqa: D102
        _run_swarm_files(target, {"root": root, "finish": True, "timeout": DOCKERD_TIMEOUT}, b"", "restarting dockerd")


def _pack(target: Target, args: dict[str, object]) -> Packed:
    result, data = _run_swarm_files(target, args, b"", "archiving the Raft state")
    return Packed(data, result["sha256"], position_in(data), b"ENCRYPTED" in key_in(data))


def _run_swarm_files(target: Target, args: dict[str, object], data: bytes, action: str) -> tuple[dict[str, Any], bytes]:
    timeout = TRANSFER_TIMEOUT + 2 * DOCKERD_TIMEOUT
    with connect(target, CONNECT_TIMEOUT) as host:
        result, output = run_with_data(host, "swarm_files", args, data, what=action, timeout=timeout)
    return result, output


SSH_FILES: StateFiles = SshStateFiles()
