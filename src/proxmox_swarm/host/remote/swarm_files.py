"""Back up, restore or detach dockerd's swarm directory, stopping dockerd for the operation.

``args`` contains ``root`` (dockerd's data root), ``timeout`` (for each stop and start), and the operations:

- ``save``: write an archive of the directory to stdout, before the result. Result: ``size`` and ``sha256``.
- ``put``: replace the directory with the archive that follows the arguments on stdin, which must have this ``sha256``.
  Result: ``aside``, the path to which the previous directory was moved, or null.
- ``detach``: hide the swarm from dockerd at its next start (daemon/cluster/utils.go, loadPersistentState). The Raft log
  and the node certificate are kept, and an init with ForceNewCluster uses them. A marker file remains until ``finish``.
- ``finish``: restart dockerd and remove the marker. dockerd keeps ForceNewCluster in memory, and would otherwise force a
  new cluster whenever its swarm component restarts (noderunner.go).
- ``undo``: for a node whose swarm recovered without ForceNewCluster. The node rejoins with its own state. State from a
  backup is moved aside, because a node ID must exist only once. Result: ``aside``.
- ``aside``: move the directory aside, so that the node is in no swarm. Result: ``aside``.
- ``stop`` or ``start``: only stop or start dockerd, so that another step can run in between.

The rebuild of a swarm's only manager uses these operations:

- ``copy``: archive the directory while dockerd runs. With ``mark``, also record that a copy is waiting for a rebuild.
- ``put`` with ``attached``: let dockerd on the new VM start as the same node.
- ``resume``: start dockerd and remove the record of ``copy``.

dockerd is always started again: if this program is killed, a systemd timer starts it.
"""

from __future__ import annotations

import hashlib
import io
import itertools
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from datetime import datetime
from pathlib import Path
from typing import IO, Any

from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.engine import is_responding, request

GUARD = "proxmox-swarm-docker-back"
MARK = "proxmox-swarm-recovery"
STATE = "docker-state.json"
DETACHED = "docker-state.json.detached"
COPIED = "proxmox-swarm-copied"
#: The entries that a manager needs to start as the same node. ``worker`` is omitted: it has only this machine's tasks.
IDENTITY = (STATE, "state.json", "certificates", "raft")
COPY_ATTEMPTS = 20


def units() -> list[str]:
    """Return dockerd's units: the service and, if it exists, the socket that would start the service on demand."""
    listening = run("systemctl", "cat", "docker.socket").returncode == 0
    return ["docker.socket", "docker.service"] if listening else ["docker.service"]


def start_guard(seconds: float) -> None:
    """Start a systemd timer that starts dockerd after ``seconds``, even if this program is killed."""
    stop_guard()
    start = f"--on-active={seconds:.0f}"
    timer = run("systemd-run", "--quiet", "--collect", f"--unit={GUARD}", start, "systemctl", "start", *units())
    if timer.returncode != 0:
        raise SystemExit(
            f"dockerd was not stopped, because the timer that restarts it could not be created: {timer.stderr.strip()}"
        )


def stop_guard() -> None:
    """Cancel the timer that would start dockerd."""
    run("systemctl", "stop", f"{GUARD}.timer")


def is_stopped() -> bool:
    """Return whether dockerd is neither running nor starting or stopping."""
    return run("systemctl", "is-active", "docker.service").stdout.strip() in ("inactive", "failed")


def stop(timeout: float) -> None:
    """Stop dockerd. Raises SystemExit if it does not stop."""
    try:
        done = run("systemctl", "stop", *units(), timeout=timeout)
        error = done.stderr.strip() if done.returncode else ""
    except subprocess.TimeoutExpired:
        error = f"timed out after {timeout:.0f} s"
    if error or not is_stopped():
        raise SystemExit(f"dockerd did not stop: {error}")


def start(timeout: float) -> None:
    """Start dockerd and wait until it responds. Raises SystemExit with its last log lines if it fails."""
    run("systemctl", "reset-failed", *units())
    was_stopped, started = is_stopped(), time.time()
    deadline = time.monotonic() + timeout
    try:
        if run("systemctl", "start", *units(), timeout=timeout).returncode == 0 and is_responding(deadline):
            if was_stopped:
                remove_prepared_tasks(started)
            return
    except subprocess.TimeoutExpired:
        pass
    log = run("journalctl", "-u", "docker.service", "-n", "30", "--no-pager", "-o", "cat").stdout.splitlines()
    errors = [line for line in log if "failed to start daemon" in line or "level=fatal" in line]
    raise SystemExit("dockerd did not start again: " + " ".join([*errors[-1:], *log[-3:]]))


def remove_prepared_tasks(started: float) -> None:
    """Remove the task containers that the previous dockerd created but did not start. Swarm then replaces their tasks.

    Until a container starts, dockerd has its secrets and configs only in memory (moby daemon/secrets.go and configs.go).
    The dockerd that was started at ``started`` would run the container without them, or already does.
    """
    for container in request("/containers/json?all=1") or ():
        if "com.docker.swarm.task.id" not in (container.get("Labels") or {}):
            continue
        details = request(f"/containers/{container['Id']}/json")
        if details is None or unix_time(details["Created"]) >= started:
            continue
        if container["State"] == "created" or unix_time(details["State"]["StartedAt"]) >= started:
            request(f"/containers/{container['Id']}?force=1&v=1", "DELETE")


def unix_time(text: str) -> float:
    """Return a UTC time of the engine, such as ``2026-01-02T03:04:05.678901234Z``, in seconds since 1970."""
    seconds, _, fraction = text.removesuffix("Z").partition(".")
    return datetime.fromisoformat(f"{seconds}+00:00").timestamp() + float(f"0.{fraction}")


def is_state(name: str) -> bool:
    """Return whether an entry of the swarm directory is Docker's state, not a marker file or a preallocated log file."""
    reserved = name.startswith("./raft/") and name.endswith(".tmp")
    return not reserved and Path(name).name not in (MARK, DETACHED, COPIED)


def pack(swarm: Path) -> IO[bytes]:
    """Return a compressed archive of the directory in an anonymous temporary file, so that no copy can be left behind."""
    packed = tempfile.TemporaryFile(dir=swarm.parent)  # noqa: SIM115 - read after dockerd has restarted

    def state_only(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return member if (member.isreg() or member.isdir()) and is_state(member.name) else None

    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=1) as archive:
        archive.add(swarm, arcname=".", filter=state_only)
    return packed


def identity_files(swarm: Path) -> dict[str, Path]:
    """Return the files and directories under ``IDENTITY``, by their names in an archive."""
    found = (path for name in IDENTITY for path in (swarm / name, *sorted((swarm / name).rglob("*"))))
    named = {f"./{path.relative_to(swarm)}": path for path in found if path.is_file() or path.is_dir()}
    return {name: path for name, path in named.items() if is_state(name)}


def read_identity(swarm: Path) -> dict[str, bytes | None]:
    """Return the content of each entry of :func:`identity_files`; None for a directory."""
    return {name: None if path.is_dir() else path.read_bytes() for name, path in identity_files(swarm).items()}


def is_unchanged(swarm: Path, contents: dict[str, bytes | None]) -> bool:
    """Return whether the swarm directory still has these contents."""
    files = identity_files(swarm)
    return files.keys() == contents.keys() and all(
        content is None or files[name].read_bytes() == content for name, content in contents.items()
    )


def copy(swarm: Path) -> IO[bytes]:
    """Return an archive of the node's identity and Raft state. dockerd may be running.

    Two identical consecutive reads give a point-in-time copy, from which Raft recovers as it does after a power failure.
    """
    for _ in range(COPY_ATTEMPTS):
        try:
            contents = read_identity(swarm)
            if is_unchanged(swarm, contents):
                break
        except FileNotFoundError:  # dockerd has removed an old log or snapshot
            pass
        time.sleep(0.1)
    else:
        raise SystemExit(
            f"{swarm} changed during each of {COPY_ATTEMPTS} attempts to copy it: scale down services that keep failing"
        )
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=6) as archive:
        for name, content in contents.items():
            member = tarfile.TarInfo(name)
            member.type = tarfile.DIRTYPE if content is None else tarfile.REGTYPE
            member.size, member.mode = len(content or b""), 0o644 if name.endswith(".crt") else 0o600
            archive.addfile(member, io.BytesIO(content or b""))
    return packed


def unpack(data: bytes, folder: Path) -> None:
    """Extract an archive into a new directory. Raises SystemExit for links, special files and paths outside it."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(mode=0o700)
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            path = folder / member.name
            if ".." in path.parts or Path(member.name).is_absolute() or not (member.isreg() or member.isdir()):
                raise SystemExit(f"the archive contains the unsafe entry {member.name}: nothing was changed")
            if member.isdir():
                path.mkdir(mode=0o700, parents=True, exist_ok=True)
            elif content := archive.extractfile(member):
                handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, member.mode & 0o777)
                with open(handle, "wb") as file:  # noqa: PTH123 - opens a file descriptor
                    shutil.copyfileobj(content, file)
                    os.fsync(handle)


def put(data: bytes, swarm: Path, *, attached: bool = False) -> str | None:
    """Replace the swarm directory with the archive, detached unless ``attached``. Return :func:`set_aside`'s result."""
    staging = swarm.with_name("swarm.restoring")
    unpack(data, staging)
    if not attached:
        (staging / MARK).touch(mode=0o600)
        (staging / STATE).unlink(missing_ok=True)
    aside = set_aside(swarm)
    staging.rename(swarm)
    os.sync()
    return aside


def set_aside(swarm: Path) -> str | None:
    """Rename the swarm directory so that dockerd ignores it. Return its new path, or None if it was empty or missing."""
    if swarm.exists() and any(swarm.iterdir()):
        stem = time.strftime("swarm.before-%Y%m%dT%H%M%SZ", time.gmtime())
        names = (swarm.with_name(f"{stem}-{number}" if number else stem) for number in itertools.count())
        aside = next(name for name in names if not name.exists())
        swarm.rename(aside)
        return str(aside)
    if swarm.exists():
        swarm.rmdir()
    return None


def detach(swarm: Path) -> None:
    """Hide the swarm from dockerd. The marker is written first, so that an interruption can be detected."""
    (swarm / MARK).touch(mode=0o600)
    if (swarm / STATE).exists():
        (swarm / STATE).replace(swarm / DETACHED)


def undo(swarm: Path) -> str | None:
    """Reattach the node's own detached state. Move state from a backup aside instead, and return its new path."""
    if not (swarm / DETACHED).exists() and not (swarm / STATE).exists():
        return set_aside(swarm)
    if not (swarm / STATE).exists():
        (swarm / DETACHED).replace(swarm / STATE)
    (swarm / DETACHED).unlink(missing_ok=True)
    (swarm / MARK).unlink(missing_ok=True)
    return None


def run_while_stopped(args: dict[str, Any], swarm: Path, data: bytes) -> tuple[dict[str, Any], IO[bytes] | None]:
    """Stop dockerd, run the requested operations, and start dockerd. Return the result and the archive, if any."""
    timeout = args["timeout"]
    if not args.get("put") and not (swarm / "raft").is_dir():
        raise SystemExit(f"there is no Raft state in {swarm}")
    start_guard(3 * timeout)
    result: dict[str, Any] = {}
    packed = None
    try:
        stop(timeout)
        if args.get("save"):
            packed = pack(swarm)
        if args.get("put"):
            result["aside"] = put(data, swarm, attached=bool(args.get("attached")))
        elif args.get("detach"):
            detach(swarm)
        elif args.get("undo"):
            result["aside"] = undo(swarm)
        elif args.get("aside"):
            result["aside"] = set_aside(swarm)
    finally:
        start(timeout)
        stop_guard()
    return result, packed


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Run the requested operations, and write any archive to stdout; see the module docstring."""
    for name in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(name, signal.SIG_IGN)  # finish even if the SSH session ends
    if args.get("stop"):
        start_guard(3 * args["timeout"])
        stop(args["timeout"])
        return {}
    if args.get("start") or args.get("resume"):
        start(args["timeout"])
        stop_guard()
        if args.get("resume"):
            (Path(args["root"]) / "swarm" / COPIED).unlink(missing_ok=True)
        return {}
    swarm = Path(args["root"]) / "swarm"
    if args.get("copy"):
        if args["mark"]:
            (swarm / COPIED).touch(mode=0o600)
        return send(copy(swarm))
    if args.get("finish"):
        run_while_stopped(args, swarm, b"")
        (swarm / DETACHED).unlink(missing_ok=True)
        (swarm / MARK).unlink(missing_ok=True)
        return {}
    data = sys.stdin.buffer.read() if args.get("put") else b""
    if args.get("put") and hashlib.sha256(data).hexdigest() != args["sha256"]:
        raise SystemExit("the archive was corrupted in transit (checksum mismatch): nothing was changed")
    result, packed = run_while_stopped(args, swarm, data)
    return result if packed is None else {**result, **send(packed)}


def send(packed: IO[bytes]) -> dict[str, Any]:
    """Write an archive to stdout, and return its size and SHA-256 digest."""
    with packed:
        digest, size = hashlib.sha256(), packed.tell()
        packed.seek(0)
        while block := packed.read(1 << 20):
            digest.update(block)
            sys.stdout.buffer.write(block)
        sys.stdout.buffer.write(b"\n")
        sys.stdout.buffer.flush()
    return {"size": size, "sha256": digest.hexdigest()}
