"""Measure a volume or a bind-mounted path, receive a copy from another node, and install that copy.

``args``: the ``path`` of the data, the name of its ``volume`` ("" for a bind-mounted folder or file), and the operation
``do``, which is one of:

- ``measure``. Result: the fields of ``Measurement`` in swarm/transfer/volume_data.py.
- ``receive``: extract the tar archive that follows the arguments on stdin into a staging directory. ``member`` is the
  name of the data in the archive.
- ``place``: install the staged copy, if it has the ``expected`` digest. Without a staged copy, the data itself is
  checked, as an earlier run may have installed it. ``labels`` apply if the volume is new. Result: ``placed``.
- ``empty``: install an empty folder or file that has the mode, user and group in ``owner``.
- ``stage``: only create that folder in the staging directory. Result: its ``path``.
- ``identify``. Result: the ``inode`` of the staged copy, or None.
- ``install``: install the staged copy without a check, unless the data has that ``inode`` already. Result: ``kept``,
  whether there was previous data.
- ``clear``: remove the staging directory.

The previous data is kept under its name plus the suffix ``aside``, and is deleted if that is "". For a volume on a block
device, ``measure`` and ``install`` also get ``device``, the arguments of ``mount``.

A service starts with whatever its volume contains, and creates an empty volume if there is none. The staging directory is
therefore renamed only when all data is on disk; an interrupted copy never appears under the volume's name.

An operation outlives a broken connection, and each one can be repeated. The repeat queues behind it for the same lock, for
up to ``wait`` seconds.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import hashlib
import os
import re
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import claims
from proxmox_swarm.host.remote.shared.commands import must, run
from proxmox_swarm.host.remote.shared.polling import attempts

DATA = "_data"
#: The suffix that turns a volume's name into the name of its staging directory.
STAGING_SUFFIX = ".proxmox-swarm-arriving"
#: Seconds without data after which the sender counts as disconnected. The lock is released soon after.
RECEIVE_TIMEOUT = 60
LOCK_TIMEOUT = 90
STOP_TIMEOUT = 30.0
#: Seconds between two lines ``["done", BYTES]`` while contents are read.
REPORT_INTERVAL = 1.0
BLOCK = 1 << 20
ZEROS = bytes(BLOCK)
TAR = ("tar", "--extract", "--preserve-permissions", "--numeric-owner", "--acls", "--xattrs", "--xattrs-include=*")


@contextlib.contextmanager
def transfer_lock(root: Path, timeout: float) -> Iterator[None]:
    """Lock the directory that receives the data, so that it receives only one copy at a time.

    The call blocks instead of polling, because Linux then serves the waiting processes in order (fs/locks.c,
    __locks_insert_block). An operation that has lost its connection therefore cannot run after its repeat.
    """

    def give_up(*_: object) -> None:
        raise SystemExit("another volume is being copied to this node: wait for it to finish")

    handle = os.open(root, os.O_RDONLY)
    try:
        previous = signal.signal(signal.SIGALRM, give_up)
        remaining = signal.setitimer(signal.ITIMER_REAL, timeout)
        fcntl.flock(handle, fcntl.LOCK_EX)
        signal.setitimer(signal.ITIMER_REAL, *remaining)
        signal.signal(signal.SIGALRM, previous)
        yield
    finally:
        os.close(handle)


def attributes(path: bytes) -> list[tuple[str, bytes]]:
    """Return a file's extended attributes, including ACLs and capabilities, but not the node-specific SELinux label."""
    try:
        names = sorted(set(os.listxattr(path, follow_symlinks=False)) - {"security.selinux"})
    except OSError:  # the file system does not support extended attributes
        return []
    return [(name, os.getxattr(path, name, follow_symlinks=False)) for name in names]


def blocks(path: bytes, size: int) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and data of a file's non-zero blocks. Whether zeros are holes depends on the file system."""
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123 - a path of bytes
        offset = 0
        while offset < size:
            try:
                offset = max(offset, os.lseek(file.fileno(), offset, os.SEEK_DATA) // BLOCK * BLOCK)
            except OSError:  # no more data
                return
            block = os.pread(file.fileno(), BLOCK, offset)
            if block != ZEROS[: len(block)]:
                yield offset, block
            offset += BLOCK


def measure(data: Path, *, contents: bool) -> dict[str, Any]:
    """Return the entry count, sizes and digest of a directory tree. Like tar, skips sockets, which are stale anyway."""
    top = os.fsencode(data)
    digest = hashlib.sha256()
    first_names: dict[tuple[int, int], bytes] = {}
    entries = size = used = done = 0
    reported = time.monotonic()
    todo = [top] if data.exists() else []
    while todo:
        path = todo.pop()
        try:
            found = os.lstat(path)
            link = os.readlink(path) if stat.S_ISLNK(found.st_mode) else b""  # noqa: PTH115 - bytes
            children = os.listdir(path) if stat.S_ISDIR(found.st_mode) else []  # noqa: PTH208 - bytes
            extended = attributes(path)
        except FileNotFoundError:  # The size is first measured while the data is still in use.
            continue
        if stat.S_ISSOCK(found.st_mode):
            continue
        name = path[len(top) :]
        is_folder, is_file = stat.S_ISDIR(found.st_mode), stat.S_ISREG(found.st_mode)
        first = name if is_folder else first_names.setdefault((found.st_dev, found.st_ino), name)
        metadata = [name, first, found.st_mode, found.st_uid, found.st_gid, found.st_mtime_ns, found.st_rdev]
        digest.update(repr([*metadata, found.st_size if is_file else 0, link, extended]).encode())
        entries += path != top or (is_file and found.st_size > 0)
        if first == name:
            size += found.st_size if is_file else 0
            used += found.st_blocks * 512
            if is_file and contents:
                for offset, block in blocks(path, found.st_size):
                    digest.update(b"%d " % offset)
                    digest.update(block)
                    done += len(block)
                    if time.monotonic() - reported >= REPORT_INTERVAL:
                        print(f'["done", {done}]', flush=True)
                        reported = time.monotonic()
        todo += sorted(os.path.join(path, entry) for entry in children)  # noqa: PTH118 - bytes
    return {"entries": entries, "size": size, "used": used, "sha256": digest.hexdigest()}


def mount_points(data: Path) -> list[str]:
    """Return the mount points at or below a path."""
    escaped = (line.split()[4] for line in Path("/proc/self/mountinfo").read_bytes().splitlines())
    points = (os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), one)) for one in escaped)
    return sorted({point for point in points if Path(point).is_relative_to(data)})


def describe(data: Path, staged: Path, *, contents: bool) -> dict[str, Any]:
    """Return the measurements of the data and of its file system. An unfinished copy counts as free space."""
    nearest = next(path for path in (data, *data.parents) if path.exists())
    found, disk, unfinished = nearest.stat(), os.statvfs(nearest), measure(staged, contents=False)
    return {
        **measure(data, contents=contents),
        "free": disk.f_bavail * disk.f_frsize + unfinished["used"],
        "free_entries": disk.f_favail + unfinished["entries"] if disk.f_files else None,
        "device": found.st_dev,
        "path": str(data),
        "owner": [found.st_mode, found.st_uid, found.st_gid] if nearest == data else [],
        "mount_points": mount_points(data),
    }


def docker(*argv: str) -> str:
    """Run the Docker CLI and return its output. Raises SystemExit if it fails."""
    done = run("docker", *argv, timeout=None)
    if done.returncode != 0:
        raise SystemExit(f"docker {' '.join(argv[:2])}: {done.stderr.strip()}")
    return done.stdout.strip()


def clear(staged: Path) -> None:
    """Remove the staging directory, which contains received data or the data that was replaced."""
    claims.revoke(staged)
    # A removed container may add files while it stops. Once its folder is deleted, it cannot reach a new one.
    for _ in attempts(STOP_TIMEOUT, 0.2):
        try:
            if staged.exists():
                shutil.rmtree(staged)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTEMPTY, errno.ENOENT):
                raise
    raise SystemExit(f"a process is still writing to {staged}: stop it")


def on_timeout(*_: object) -> None:
    """Handle the SIGALRM that fires when no data has arrived for ``RECEIVE_TIMEOUT`` seconds."""
    raise SystemExit(f"no data arrived for {RECEIVE_TIMEOUT} s: the connection to the source node was lost")


def receive(staged: Path, member: str) -> None:
    """Extract a tar archive from stdin into a new staging directory."""
    clear(staged)
    staged.mkdir(mode=0o700)
    extracted = staged / "extracted"
    extracted.mkdir()
    signal.signal(signal.SIGALRM, on_timeout)
    with contextlib.ExitStack() as stack:
        stderr = stack.enter_context(tempfile.TemporaryFile())
        # Also after a timeout, tar must have exited before the lock lets the next copy use the same directory.
        tar = stack.enter_context(subprocess.Popen(TAR, cwd=extracted, stdin=subprocess.PIPE, stderr=stderr))
        incoming: Any = sys.stdin.buffer
        outgoing: Any = tar.stdin
        with contextlib.suppress(BrokenPipeError), outgoing as archive:
            while True:
                signal.alarm(RECEIVE_TIMEOUT)
                block = incoming.read1(BLOCK)
                signal.alarm(0)
                if not block:
                    break
                archive.write(block)
        if tar.wait() != 0:
            stderr.seek(0)
            lines = stderr.read().decode(errors="replace").strip().splitlines()
            raise SystemExit(lines[0] if lines else f"tar ended with exit code {tar.returncode}")
    (extracted / member).rename(staged / DATA)


def set_owner(path: Path, mode: int, user: int, group: int) -> None:
    """Set the user, group and permissions of a path."""
    os.chown(path, user, group)
    path.chmod(stat.S_IMODE(mode))


def stage_empty(staged: Path, owner: list[int]) -> None:
    """Create an empty folder or file in a new staging directory."""
    clear(staged)
    staged.mkdir(mode=0o700)
    if stat.S_ISDIR(owner[0]):
        (staged / DATA).mkdir()
    else:
        (staged / DATA).touch()
    set_owner(staged / DATA, *owner)


def register(data: Path, labels: dict[str, str]) -> None:
    """Make a directory in dockerd's volumes directory known as a volume."""
    found = data.stat()
    # dockerd adopts an existing directory as the volume, but changes its owner to root (moby volume/local/local.go).
    options = [word for key, value in labels.items() for word in ("--label", f"{key}={value}")]
    try:
        docker("volume", "create", *options, "--", data.parent.name)
    finally:
        set_owner(data, found.st_mode, found.st_uid, found.st_gid)


def move_away(data: Path, to: Path) -> None:
    """Rename the previous data. An overlay file system cannot rename a lower layer's folder, so ``mv`` then copies it."""
    must("mv", "--no-target-directory", str(data), str(to), timeout=None)


def kept_as(data: Path, volume: str, suffix: str) -> Path:
    """Return the path at which previous data is kept."""
    return Path(f"{data.parent}{suffix}", DATA) if volume else Path(f"{data}{suffix}")


def inode(path: Path) -> list[int] | None:
    """Return the device and the inode of a path, which a rename keeps, or None if it is missing."""
    with suppress(FileNotFoundError):
        found = path.lstat()
        return [found.st_dev, found.st_ino]
    return None


def set_aside(data: Path, volume: str, suffix: str) -> None:
    """Rename a path, or make a volume's data a new volume. That volume has no labels, so no Docker stack deletes it."""
    kept = kept_as(data, volume, suffix)
    if os.path.lexists(kept):
        raise SystemExit(f"cannot keep the previous data as {kept}, which already exists")
    kept.parent.mkdir(mode=0o701, exist_ok=True)
    move_away(data, kept)
    if volume:
        register(kept, {})


def has_content(data: Path) -> bool:
    """Return whether a folder or file exists and is not empty."""
    return data.exists() and (any(data.iterdir()) if data.is_dir() else data.stat().st_size > 0)


def begin_install(volume: str) -> None:
    """Check that no container uses the volume, and make this process finish its work."""
    for name in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(name, signal.SIG_IGN)  # finish even if the SSH session ends
    if volume and (users := docker("ps", "--filter", f"volume={volume}", "--format", "{{.Names}}").split()):
        raise SystemExit(f"the volume is in use by a container that started during the copy: {', '.join(users)}")


def install_on_device(staged: Path, data: Path, aside: str, device: list[str]) -> bool:
    """Replace a device's files with the staged copy, after they were copied to a volume. Return whether it had any."""
    begin_install(data.parent.name)
    point = Path(tempfile.mkdtemp(dir="/run"))  # not in the staging directory, which the next run deletes
    try:
        must("mount", *device, "--target", str(point))
        disk = os.statvfs(point)
        room = disk.f_bfree * disk.f_frsize + measure(point, contents=False)["used"]
        if (needed := measure(staged / DATA, contents=False)["used"]) > room:
            raise SystemExit(f"the copy needs {needed >> 20} MiB, but the device holds only {room >> 20} MiB")
        if has_files := has_content(point):
            must("cp", "--archive", "--no-target-directory", str(point), str(staged / "previous"), timeout=None)
            kept = Path(f"{data.parent}{aside}", DATA)
            kept.parent.mkdir(mode=0o701)
            (staged / "previous").rename(kept)
            register(kept, {})
            os.sync()
        must("find", str(point), "-mindepth", "1", "-delete", timeout=None)
        must("cp", "--archive", "--no-target-directory", str(staged / DATA), str(point), timeout=None)
        os.sync()
    finally:
        run("umount", str(point), timeout=None)
        point.rmdir()
    clear(staged)
    return has_files


def install(staged: Path, data: Path, volume: str, aside: str, labels: dict[str, str]) -> None:
    """Replace the data with the staged copy, if there is one."""
    begin_install(volume)
    if (staged / DATA).exists():
        os.sync()
        data.parent.mkdir(mode=0o701, exist_ok=True)
        if aside and has_content(data):
            set_aside(data, volume, aside)
        elif data.exists():
            move_away(data, staged / "replaced")
        (staged / DATA).rename(data)
    if volume:
        register(data, labels)
    clear(staged)
    os.sync()  # The home changes next, so the new name must survive a power failure.


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Run the operation ``do``; see the module docstring."""
    do, volume = args["do"], args["volume"]
    data = Path(args["path"]) if volume else Path(args["path"]).resolve()
    staged = Path(f"{data.parent if volume else data}{STAGING_SUFFIX}")
    if do == "measure" and args.get(
        "device"
    ):  # dockerd's own disk gets the staged copy, and a copy of the present data.
        beside = describe(staged, staged, contents=False)
        return {**beside, "free": max(0, beside["free"] - measure(data, contents=False)["used"])}
    if do == "measure":
        return describe(data.resolve(), staged, contents=args["contents"])
    if do == "identify":
        return {"inode": inode(staged / DATA)}
    if do == "clear" and not staged.exists():
        return {}
    staged.parent.mkdir(parents=True, exist_ok=True)
    with transfer_lock(staged.parent, args.get("wait", LOCK_TIMEOUT)):
        if do == "receive":
            receive(staged, args["member"])
        elif do == "clear":
            clear(staged)
        elif do == "empty":
            stage_empty(staged, args["owner"])
            install(staged, data, volume, args["aside"], {})
        elif do == "stage":
            stage_empty(staged, args["owner"])
            return {"path": str((staged / DATA).resolve())}
        elif do == "install":
            if args.get("inode") and args["inode"] == inode(data) and not (staged / DATA).exists():
                install(staged, data, volume, args["aside"], args["labels"])  # only the steps after the rename
                return {"kept": bool(args["aside"]) and os.path.lexists(kept_as(data, volume, args["aside"]))}
            if not (staged / DATA).exists():
                raise SystemExit("another command has removed the prepared copy")
            if args.get("device"):
                return {"kept": install_on_device(staged, data, args["aside"], args["device"])}
            kept = has_content(data)
            install(staged, data, volume, args["aside"], args["labels"])
            return {"kept": kept}
        elif do == "place":
            copy = staged / DATA if (staged / DATA).exists() else data
            if placed := measure(copy, contents=True)["sha256"] == args["expected"]:
                install(staged, data, volume, args["aside"], args["labels"])
            return {"placed": placed}
    return {}
