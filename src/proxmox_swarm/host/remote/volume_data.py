"""Work on the data of a volume: measure it, take in a copy from another node, put that copy in the volume's place.

``args``: ``do``, ``root`` (dockerd's folder of volumes), ``name``. What to do:

- ``measure``: result ``entries``, ``size`` (bytes in files), ``used`` (on disk), ``free`` (there), ``sha256`` of all names,
  owners, modes, times, attributes and links, and with ``contents`` of what is in the files.
- ``receive``: a tar archive from stdin, behind the arguments, into a folder beside.
- ``place``: that folder becomes the volume, if it has the ``expected`` sha256; result ``placed``. ``labels`` are for a volume
  that dockerd does not know yet. Without such a folder the volume itself is looked at: an earlier run may have got so far.
- ``clear``: remove the folder.

A service starts with whatever a volume of its name holds, and makes an empty one where there is none. So the volume gets its
name when all of it is there and on disk, by renaming a folder; what breaks off before leaves one of another name.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import run

DATA = "_data"
#: What a volume's name has behind it while it is not there as a whole.
ARRIVING = ".proxmox-swarm-arriving"
#: The sender is gone when nothing has come for so long; the lock is free soon after.
SILENCE = 60
LOCKED = 90.0
BLOCK = 1 << 20
ZEROS = bytes(BLOCK)
TAR = ("tar", "--extract", "--preserve-permissions", "--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*")


@contextlib.contextmanager
def alone(root: Path) -> Iterator[None]:
    """One copy at a time arrives on a node."""
    handle = os.open(root, os.O_RDONLY)
    end = time.monotonic() + LOCKED
    try:
        while True:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > end:
                    raise SystemExit("another volume is being copied to this node: wait for its end") from None
                time.sleep(0.5)
        yield
    finally:
        os.close(handle)


def attributes(path: bytes) -> list[tuple[str, bytes]]:
    """Extended attributes, with ACLs and capabilities; SELinux labels belong to the node."""
    try:
        names = sorted(set(os.listxattr(path, follow_symlinks=False)) - {"security.selinux"})
    except OSError:  # the file system has none
        return []
    return [(name, os.getxattr(path, name, follow_symlinks=False)) for name in names]


def blocks(path: bytes, size: int) -> Iterator[tuple[int, bytes]]:
    """What is in a file, without zeros: whether they are holes is up to the file system."""
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123 - a path of bytes
        at = 0
        while at < size:
            try:
                at = max(at, os.lseek(file.fileno(), at, os.SEEK_DATA) // BLOCK * BLOCK)
            except OSError:  # no more data
                return
            block = os.pread(file.fileno(), BLOCK, at)
            if block != ZEROS[: len(block)]:
                yield at, block
            at += BLOCK


def measure(data: Path, *, contents: bool) -> dict[str, Any]:
    """See the module. Sockets are left out, as tar does: they are of processes that have ended."""
    top = os.fsencode(data)
    digest = hashlib.sha256()
    known: dict[tuple[int, int], bytes] = {}
    entries = size = used = 0
    todo = [top] if data.exists() else []
    while todo:
        path = todo.pop()
        found = os.lstat(path)
        if stat.S_ISSOCK(found.st_mode):
            continue
        name = path[len(top) :]
        is_folder, is_file = stat.S_ISDIR(found.st_mode), stat.S_ISREG(found.st_mode)
        first = name if is_folder else known.setdefault((found.st_dev, found.st_ino), name)
        told = [name, first, found.st_mode, found.st_uid, found.st_gid, found.st_mtime_ns, found.st_rdev]
        told += [found.st_size if is_file else 0, os.readlink(path) if stat.S_ISLNK(found.st_mode) else b""]  # noqa: PTH115 - bytes
        digest.update(repr([*told, attributes(path)]).encode())
        entries += path != top
        if first == name:
            size += found.st_size if is_file else 0
            used += found.st_blocks * 512
            if is_file and contents:
                for at, block in blocks(path, found.st_size):
                    digest.update(b"%d " % at)
                    digest.update(block)
        if is_folder:
            todo += sorted(os.path.join(path, entry) for entry in os.listdir(path))  # noqa: PTH118, PTH208 - bytes
    return {"entries": entries, "size": size, "used": used, "sha256": digest.hexdigest()}


def docker(*argv: str) -> str:
    """What the Docker CLI answers."""
    done = run("docker", *argv, timeout=None)
    if done.returncode != 0:
        raise SystemExit(f"docker {' '.join(argv[:2])}: {done.stderr.strip()}")
    return done.stdout.strip()


def clear(staged: Path) -> None:
    """Remove what has arrived, or was replaced."""
    if staged.exists():
        shutil.rmtree(staged)


def gone(*_: object) -> None:
    """Nothing has come for too long."""
    raise SystemExit(f"nothing came for {SILENCE} s: the connection to the other node is gone")


def receive(staged: Path) -> None:
    """An archive from stdin into a fresh folder."""
    clear(staged)
    staged.mkdir(mode=0o701)
    (staged / DATA).mkdir()
    signal.signal(signal.SIGALRM, gone)
    with tempfile.TemporaryFile() as said:
        tar = subprocess.Popen([*TAR, f"--directory={staged / DATA}"], stdin=subprocess.PIPE, stderr=said)
        incoming: Any = sys.stdin.buffer
        outgoing: Any = tar.stdin
        with contextlib.suppress(BrokenPipeError), outgoing as archive:
            while True:
                signal.alarm(SILENCE)
                block = incoming.read1(BLOCK)
                signal.alarm(0)
                if not block:
                    break
                archive.write(block)
        if tar.wait() != 0:
            said.seek(0)
            words = said.read().decode(errors="replace").strip().splitlines()
            raise SystemExit(words[0] if words else f"tar ended with exit code {tar.returncode}")


def place(staged: Path, final: Path, expected: str, labels: dict[str, str]) -> dict[str, Any]:
    """What has arrived takes the volume's place, if it is what was sent."""
    arrived = (staged / DATA).exists()
    data = (staged if arrived else final) / DATA
    if measure(data, contents=True)["sha256"] != expected:
        return {"placed": False}
    if users := docker("ps", "--filter", f"volume={final.name}", "--format", "{{.Names}}").split():
        raise SystemExit(f"container {', '.join(users)} has started meanwhile, and uses a volume of this name")
    found = data.stat()
    if arrived:
        os.sync()
        final.mkdir(mode=0o701, exist_ok=True)
        if (final / DATA).exists():
            (final / DATA).rename(staged / "replaced")
        data.rename(final / DATA)
    # dockerd takes a folder that is there for the volume's, and gives it root as its owner (moby volume/local/local.go).
    words = [word for key, value in labels.items() for word in ("--label", f"{key}={value}")]
    try:
        docker("volume", "create", *words, "--", final.name)
    finally:
        os.chown(final / DATA, found.st_uid, found.st_gid)
        (final / DATA).chmod(stat.S_IMODE(found.st_mode))
    clear(staged)
    return {"placed": True}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """See the module."""
    root = Path(args["root"])
    final = root / args["name"]
    staged = root / f"{args['name']}{ARRIVING}"
    if args["do"] == "measure":
        return {**measure(final / DATA, contents=args["contents"]), "free": shutil.disk_usage(root).free}
    with alone(root):
        if args["do"] == "receive":
            receive(staged)
        elif args["do"] == "place":
            for name in (signal.SIGHUP, signal.SIGTERM):
                signal.signal(name, signal.SIG_IGN)  # whoever started this may be gone: it ends by itself
            return place(staged, final, args["expected"], args["labels"])
        elif args["do"] == "clear":
            clear(staged)
    return {}
