"""Stream a dump, a file or a folder from a backup to the workstation. Nothing is stored on a node.

The result gets its name only when it is complete, and only its owner can read it.
"""

from __future__ import annotations

import io
import json
import os
import posixpath
import shutil
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import IO, Any

from proxmox_swarm.common import atomic
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.meter import Meter
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.output import output_of
from proxmox_swarm.swarm.transfer.backups import selection
from proxmox_swarm.swarm.transfer.backups.agents import SCRIPT, Agent, Agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.selection import Restore
from proxmox_swarm.swarm.transfer.move.request import Cluster

#: The number of names that an error lists.
LISTED = 20


def download(cluster: Cluster, request: Restore, target: Path, file: str = "") -> None:
    """Write a backup, or the ``file`` or folder in it, to a new path. Raises CommandError, OperationError."""
    if os.path.lexists(target):
        raise CommandError(f"{target} already exists. Name a new file or folder with --download")
    agents = Agents(cluster.before, cluster.hosts)
    backups = agents.backups()
    keys = selection.saved(cluster, request, backups)
    if len(keys) > 1:
        raise request.error("it has several volumes or paths", f"Name one of them: {', '.join(keys)}.")
    backup = selection.backup_of(cluster, request, keys[0], backups)
    nodes = sorted(agents.by_node, key=lambda node: node != backup.node)
    agent = agents.require(next(filter(cluster.responding, nodes), ""))
    entry = _find(agent, request, backup, file)
    cluster.say(f"{backup.key}: downloading {f'{printable(file)} from ' if file else ''}{backup}")
    # For a folder, restic writes a tar archive. After ID:FOLDER, its names start below that folder.
    words = [f"{backup.id}:{entry['path']}", "/"] if entry["type"] == "dir" else [backup.id, entry["path"]]
    argv = ["docker", "exec", "-i", agent.container, *SCRIPT, "attached", "restic", "dump", "--no-lock", *words]
    what = f"downloading the backup of {backup.key}"

    @repeatable
    def attempt() -> None:
        meter = Meter(cluster.say, f"{backup.key}: downloading from {agent.host.node}", 0 if file else backup.size)
        with _published(target) as draft, output_of(agent.host, argv, what) as output:
            stream = io.BufferedReader(_Metered(output, meter))
            if entry["type"] == "dir":
                _extract(stream, draft, cluster.say)
            else:
                _write(stream, draft)

    try:
        attempt()
    except (OSError, tarfile.TarError) as error:
        raise CommandError(printable(f"{target} was not written: {error}")) from None
    cluster.say(f"wrote {target}")


class _Metered(io.RawIOBase):
    def __init__(self, stream: IO[bytes], meter: Meter) -> None:
        self._stream, self._meter = stream, meter

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        part = self._stream.read(len(buffer))
        buffer[: len(part)] = part
        self._meter.add(len(part))
        return len(part)


def _find(agent: Agent, request: Restore, backup: Backup, file: str) -> dict[str, Any]:
    """Return the entry of `restic ls --json` for the file or folder (restic, doc/075_scripting.rst)."""
    if file and backup.dump:
        raise request.error(f"{backup} has no files", "Omit --file to download the dump.")
    if ".." in PurePosixPath(file).parts:
        raise request.error(f"--file {file} contains `..`", f"Give the path from the top of {backup.key}.")

    def entries(path: str) -> dict[str, dict[str, Any]]:
        lines: list[str] = []
        agent.run(["restic", "ls", "--no-lock", "--json", backup.id, path], "reading the backup", lines.append)
        return {one["path"]: one for one in (json.loads(line) for line in lines if line[:1] == "{") if "path" in one}

    path = posixpath.normpath(f"{backup.path}/{file}")
    if (entry := entries(path).get(path)) is None:
        top = [printable(one["name"]) for name, one in entries(backup.path).items() if name != backup.path]
        listed = ", ".join([*top[:LISTED], *["…"] * (len(top) > LISTED)]) or "nothing"
        raise request.error(
            f"{backup} has no file or folder {file}",
            f"Give the path from the top of {backup.key}, which has: {listed}.",
        )
    if entry["type"] not in ("file", "dir"):
        raise request.error(f"{file} is a {entry['type']}", "Name a file or a folder.")
    return entry


@contextmanager
def _published(target: Path) -> Iterator[Path]:
    """Yield a path for the block to create. If the block succeeds, rename that path, unless the target has appeared."""
    with tempfile.TemporaryDirectory(prefix=".proxmox-swarm-download-", dir=target.parent) as folder:
        draft = Path(folder, Path(folder).name)  # A link that named the draft would lead elsewhere after the rename.
        yield draft
        if draft.is_dir():  # A rename would replace what is there, so claim the name first.
            target.mkdir(0o700)
        else:
            target.touch(atomic.PRIVATE, exist_ok=False)
        atomic.publish(draft, target)


def _write(stream: IO[bytes], path: Path) -> None:
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, atomic.PRIVATE), "wb") as file:
        shutil.copyfileobj(stream, file)


def _extract(stream: IO[bytes], folder: Path, say: Callable[[str], None]) -> None:
    """Unpack a tar archive into a new folder. A service has chosen the names, so none may lead out of that folder."""
    folder.mkdir(0o700)
    links: list[tuple[Path, str]] = []
    with tarfile.open(fileobj=stream, mode="r|") as archive:
        for member in archive:
            path = _inside(folder, PurePosixPath(member.name.lstrip("/")).parts)
            if member.isdir():
                path.mkdir(0o700, exist_ok=True)
            elif member.isfile() and (content := archive.extractfile(member)):
                _write(content, path)
                os.utime(path, (member.mtime, member.mtime))
            elif member.issym():
                links.append((path, member.linkname))
            else:
                say(
                    f"warning: {printable(member.name)} is left out, because it is not a file, a folder or a symbolic link"
                )
    for path, destination in links:  # They come last, so that nothing is written through a link.
        path.symlink_to(destination)
    top = Path(os.path.realpath(folder))
    for path in [path for path, _ in links if not Path(os.path.realpath(path)).is_relative_to(top)]:
        say(printable(f"warning: {path.relative_to(folder)} is left out, because it links to {path.readlink()}"))
        path.unlink()


def _inside(folder: Path, parts: Sequence[str]) -> Path:
    """Return the path for a name in the archive, and create the folders above it."""
    if ".." in parts:
        raise tarfile.TarError(f"the backup has the name {'/'.join(parts)}")
    for depth in range(1, len(parts)):
        folder.joinpath(*parts[:depth]).mkdir(0o700, exist_ok=True)
    return folder.joinpath(*parts)
