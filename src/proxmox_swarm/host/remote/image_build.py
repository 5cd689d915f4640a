"""Build an image with BuildKit, from a context that the node keeps for the next build.

``args``: the ``image``, the ``stack``, the ``service`` under whose name the context is kept, the other ``services`` whose
contexts stay, the ``buckets`` of the context, the text of the ``dockerfile``, ``options`` for ``docker build``, ``secrets``
in base64 by ID, the ``auths`` of Docker's config.json, and ``timeout``.

The program prints JSON lists, and reads frames from stdin. A frame is a length and that many bytes of zlib data.

- ``["list", buckets]`` asks for one frame with the part of the listing that is in these buckets.
- ``["send", names]`` asks for the frames of these files. An empty frame ends each file.
- ``["doing", text]`` reports the current activity.
- ``["done", code, log]`` has the builder's exit code, and its log if it failed.
"""

from __future__ import annotations

import base64
import fcntl
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.engine import dockerd, request

#: Has STACK/lock, and STACK/contexts/SERVICE with the ``context``, its ``index``, and the files that are ``incoming``.
KEPT = Path("/var/cache/proxmox-swarm/builds")
#: Seconds after which an unused context is removed. A stack whose first build failed has no resource that could do that.
KEPT_FOR = 30 * 86400
MEMORY = "/run"
BUILDX = Path("/usr/libexec/docker/cli-plugins/docker-buildx")
LOG_LINES = 2000
CHUNK = 1 << 18
#: The value for each path of a context: ``d`` for a folder, ``l`` and the target of a link, or the SHA-256 of a file
#: after ``x`` if it is executable, and otherwise after ``f``.
Listing = dict[str, str]
_STEP = re.compile(r"#\d+ (\[(?!internal).*|exporting to image)")
_printing = threading.Lock()


def bucket_of(name: str) -> int:
    """Return the part of a listing that a path belongs to. Only the parts that differ are sent."""
    return zlib.crc32(os.fsencode(name)) % 256


def buckets(listing: Listing) -> list[str]:
    """Return a digest of each part of a listing."""
    digests = [hashlib.sha256() for _ in range(256)]
    for entry in sorted(listing.items()):
        digests[bucket_of(entry[0])].update(json.dumps(entry).encode())
    return [digest.hexdigest()[:16] for digest in digests]


def frame(data: bytes) -> bytes:
    """Return data as a frame."""
    packed = zlib.compress(data, 1)
    return len(packed).to_bytes(4, "big") + packed


def read_frame() -> bytes:
    """Return the data of the next frame. Raises zlib.error at the end of the input."""
    return zlib.decompress(sys.stdin.buffer.read(int.from_bytes(sys.stdin.buffer.read(4), "big")))


def tell(*message: object) -> None:
    """Print a message. A build goes on without its client, whose next attempt uses the image."""
    with _printing, suppress(OSError):
        data = f"\n{json.dumps(message)}\n".encode()
        while data:
            data = data[os.write(1, data) :]


class Activity:
    """Reports what the program does. sshd notices a lost client only when it has something to send, and then ends stdin."""

    def __init__(self) -> None:
        self.text = ""
        threading.Thread(target=self._repeat, daemon=True).start()

    def _repeat(self) -> None:
        while True:
            time.sleep(2)
            tell("doing", self.text)


class Kept:
    """A context on this node."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.files, self._incoming = folder, folder / "context", folder / "incoming"

    def recorded(self) -> dict[str, list[Any]]:
        """Return the value, the size and the time that each file had when it was written."""
        with suppress(OSError, ValueError):
            return dict(json.loads((self.folder / "index").read_text()))
        return {}

    def listing(self) -> Listing:
        """Return what is on the disk. A file that differs from its record has the value ``?``."""
        found, recorded = {}, self.recorded()
        for parent, folders, files in os.walk(self.files):
            for path in (Path(parent, name) for name in (*folders, *files)):
                name, status = str(path)[len(str(self.files)) + 1 :], path.lstat()
                if recorded.get(name, [])[1:] == [status.st_size, status.st_ctime_ns]:
                    found[name] = recorded[name][0]
                else:
                    found[name] = f"l{path.readlink()}" if path.is_symlink() else "d" if path.is_dir() else "?"
        return found

    def update(self, wanted_buckets: list[str]) -> None:
        """Make the files equal to the client's, and ask only for the content that no context on this node has."""
        for folder in (self.files, self._incoming):
            folder.mkdir(parents=True, exist_ok=True)
        os.utime(self.folder)
        wanted = present = self.listing()
        if differing := {index for index, digest in enumerate(buckets(present)) if digest != wanted_buckets[index]}:
            tell("list", sorted(differing))
            wanted = {name: value for name, value in present.items() if bucket_of(name) not in differing}
            wanted.update(json.loads(read_frame()))
            new = {name: value for name, value in sorted(wanted.items()) if present.get(name) != value}
            self._gather({value[1:]: name for name, value in new.items() if value[0] in "fx"})
            self._replace([name for name, value in present.items() if wanted.get(name) != value], new)
        shutil.rmtree(self._incoming)

    def _gather(self, needed: dict[str, str]) -> None:
        """Put each content into the incoming folder, where it survives a lost connection."""
        local = {
            record[0][1:]: other.files / name
            for other in map(Kept, KEPT.glob("*/contexts/*") if needed else ())
            for name, record in other.recorded().items()
        }
        local.update({path.name: path for path in self._incoming.iterdir()})

        def reuse(digest: str) -> bool:
            with suppress(KeyError, OSError), local[digest].open("rb") as file:
                return self._store(digest, iter(partial(file.read, CHUNK), b""))
            return False

        if lacking := {digest: name for digest, name in needed.items() if not reuse(digest)}:
            tell("send", list(lacking.values()))
        for digest, name in lacking.items():
            if not self._store(digest, iter(read_frame, b"")):
                raise ValueError(f"{name} changed during the upload")

    def _store(self, digest: str, data: Iterable[bytes]) -> bool:
        actual, part = hashlib.sha256(), self._incoming / "part"
        with part.open("wb") as file:
            for chunk in data:
                actual.update(chunk)
                file.write(chunk)
        if actual.hexdigest() == digest:
            part.replace(self._incoming / digest)
        return actual.hexdigest() == digest

    def _replace(self, outdated: list[str], new: Listing) -> None:
        recorded, uses, before = self.recorded(), Counter(value[1:] for value in new.values() if value[0] in "fx"), {}
        for name in sorted(outdated, reverse=True):
            before[name] = (path := self.files / name).lstat().st_mtime_ns
            recorded.pop(name, None)
            (path.rmdir if path.is_dir() and not path.is_symlink() else path.unlink)()
        for name, value in new.items():
            path, kind, rest = self.files / name, value[0], value[1:]
            if kind == "d":
                path.mkdir()
            elif kind == "l":
                path.symlink_to(rest)
            else:
                uses[rest] -= 1
                (shutil.copyfile if uses[rest] else os.replace)(self._incoming / rest, path)
                path.chmod(0o755 if kind == "x" else 0o644)
                # BuildKit takes a file with the same size and time for unchanged (fsutil diff_containerd.go, sameFile).
                now = time.time_ns()
                os.utime(path, ns=(now, now + 10**9 * (now // 10**9 == before.get(name, 0) // 10**9)))
                recorded[name] = [value, path.stat().st_size, path.stat().st_ctime_ns]
        (self.folder / "index").write_text(json.dumps(recorded))


@contextmanager
def only_build(folder: Path, image: str, activity: Activity) -> Iterator[IO[str]]:
    """Hold the lock of a stack's builds. The holder writes its process ID into the file, and then the image that it builds.

    An earlier holder has lost its client, because Pulumi locks the state. It is stopped, unless it builds the same image.
    """
    with (folder / "lock").open("a+") as lock:
        seen: list[str] = []
        while True:
            with suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            activity.text = "waiting for the build that an earlier connection started"
            # A new holder replaces the text at once, so a text that was read twice is its own.
            before, seen = seen, (folder / "lock").read_text().split()
            if seen and seen == before and seen[1:] != [image]:
                with suppress(ProcessLookupError):
                    os.kill(int(seen[0]), signal.SIGTERM)
            time.sleep(0.5)
        activity.text = ""
        lock.truncate(0)
        try:
            yield lock
        finally:
            lock.truncate(0)


def stop(*_: object) -> None:
    """Exit through the ``finally`` blocks, which a second signal must not interrupt."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise SystemExit("a later build of this stack has taken over")


def remove_unused(stack: Path, services: list[str]) -> None:
    """Remove the contexts of services that this stack no longer builds, and those of any stack that have expired."""
    for folder in KEPT.glob("*/contexts/*"):
        with suppress(OSError):
            undeclared = folder.parent.parent == stack and folder.name not in services
            if undeclared or folder.stat().st_mtime < time.time() - KEPT_FOR:
                shutil.rmtree(folder)


def need_buildx(timeout: float) -> None:
    """Install BuildKit's client from the same source as the engine, unless the node has it."""
    if BUILDX.exists() or run("docker", "buildx", "version", timeout=60).returncode == 0:
        return
    if (manager := packages.find(timeout)) is None:
        raise SystemExit(f"docker buildx is missing, and cannot be installed on {packages.system_name()}. Install it")
    name = "docker-buildx-plugin" if manager.owner(dockerd() or "")[:1] == ["docker-ce"] else "docker-buildx"
    manager.refresh()
    with undo.notes(undo.HOST) as notes:
        if notes.get("engine"):  # The engine is removed with the node, and so is this package.
            notes["engine"] = [*notes["engine"], name]
    manager.install([name])


def build(args: dict[str, Any], kept: Kept, activity: Activity) -> tuple[int, str]:
    """Run BuildKit, and return its exit code and its log. Secrets and logins are written only to memory."""
    # containerd's store names an image before it unpacks it, so a failed build can leave an image.
    unchecked, log = f"{args['image']}-unchecked", deque[str](maxlen=LOG_LINES)
    with tempfile.TemporaryDirectory(prefix="proxmox-swarm-build-", dir=MEMORY) as in_memory:
        private = Path(in_memory)
        os.umask(0o077)
        (private / "Dockerfile").write_bytes(args["dockerfile"].encode())
        (private / "Dockerfile.dockerignore").write_text("# The context is already filtered.\n")
        (private / "config.json").write_text(json.dumps({"auths": args["auths"]}))
        # With the same ID as before, BuildKit updates its own copy of the context instead of making another one.
        (private / "buildx").mkdir()
        (private / "buildx/.buildNodeID").write_text(hashlib.sha256(bytes(kept.folder)).hexdigest()[:16])
        command = ["docker", "--config", in_memory, "buildx", "build", "--progress=plain", *args["options"]]
        for index, (name, value) in enumerate(args["secrets"].items()):
            (private / str(index)).write_bytes(base64.b64decode(value))
            quoted = name.replace('"', '""')  # the option is a line of CSV
            command.append(f'--secret="id={quoted}",src={private / str(index)}')
        command += [f"--tag={unchecked}", f"--file={private / 'Dockerfile'}", str(kept.files)]
        with subprocess.Popen(
            ["timeout", "--verbose", str(args["timeout"]), *command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as process:
            try:
                for line in process.stdout or ():
                    log.append(line.decode(errors="replace"))
                    if step := _STEP.match(log[-1]):
                        activity.text = step[1]
                repository, _, tag = args["image"].rpartition(":")
                if (
                    not process.wait()
                    and request(f"/images/{unchecked}/tag?repo={repository}&tag={tag}", "POST") is None
                ):
                    return 1, "the engine did not give the image its name"
            finally:
                process.terminate()
                process.communicate()  # `timeout` prints before it passes the signal on, so a closed pipe would kill it.
                request(f"/images/{unchecked}", "DELETE")
    return process.returncode, "".join(log)[-(1 << 20) :] * bool(process.returncode)


def main(args: dict[str, Any]) -> None:
    """Update the context, and build it."""
    signal.signal(signal.SIGTERM, stop)
    os.umask(0o022)
    activity, stack = Activity(), KEPT / args["stack"]
    kept, code, log = Kept(stack / "contexts" / args["service"]), 0, ""
    try:
        KEPT.mkdir(0o700, parents=True, exist_ok=True)
        stack.mkdir(exist_ok=True)
        with only_build(stack, args["image"], activity) as lock:
            if request(f"/images/{args['image']}/json") is None:
                activity.text = "installing buildx"
                need_buildx(args["timeout"])  # The lock names no process yet, so nothing interrupts the installation.
                activity.text = ""
                print(os.getpid(), file=lock, flush=True)
                kept.update(args["buckets"])
                remove_unused(stack, args["services"])
                print(args["image"], file=lock, flush=True)
                code, log = build(args, kept, activity)
    except zlib.error:
        raise SystemExit("the upload of the context was interrupted") from None
    except (OSError, ValueError) as error:
        code, log = 1, str(error)
        if isinstance(error, OSError):  # Free a full disk, and start afresh after any other fault.
            shutil.rmtree(kept.folder, ignore_errors=True)
    tell("done", code, log)
