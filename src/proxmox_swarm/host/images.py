"""Build an image on a host, and copy an image between hosts. Both send only what the host lacks."""

from __future__ import annotations

import base64
import errno
import json
import os
import time
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandFailed, CommandTimeout
from proxmox_swarm.common.meter import Meter
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.common.text import printable
from proxmox_swarm.host import files, script
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.dialog import Dialog

LOG_LINES = 30
#: A shorter word of a secret is not redacted by itself, because that would make the log unreadable.
_MIN_WORD = 6
#: Seconds between two lines about a build, and between two lines about the same step.
INTERVAL, SAME_STEP_INTERVAL = 5.0, 30.0
#: Seconds to inspect an image. A store that only ``docker save`` can read takes that long for a large image.
INSPECT_TIMEOUT = 600.0
START_TIMEOUT = 60.0
_NO_SPACE = (os.strerror(errno.ENOSPC).lower(), "disk quota exceeded")
_FREE_SPACE = "Free disk space on that node, for example with `docker builder prune`, then run this again."

Report = Callable[[str], None]


class DiskFull(CommandFailed):
    """A host has no space for a build or for an image."""


@dataclass(frozen=True)
class Files:
    """A build context. The builder keeps it for ``service``, and drops the stack's contexts for other than ``services``."""

    folder: Path
    listing: dict[str, str]
    stack: str
    service: str
    services: Sequence[str]


def build(
    host: Target,
    image: str,
    context: Files,
    *,
    dockerfile: str,
    options: Sequence[str],
    secrets: Mapping[str, bytes],
    logins: Mapping[str, str],
    timeout: float,
    report: Report,
) -> None:
    """Build an image. ``logins`` has ``user:password`` by server. Raises HostError, with the end of the builder's log."""
    from proxmox_swarm.host.remote.image_build import buckets

    args = {
        "image": image,
        "stack": context.stack,
        "service": context.service,
        "services": context.services,
        "buckets": buckets(context.listing),
        "dockerfile": dockerfile,
        "options": [*options, f"--label={files.BUILT_LABEL}=true"],
        "secrets": {name: base64.b64encode(value).decode() for name, value in secrets.items()},
        "auths": {server: {"auth": base64.b64encode(login.encode()).decode()} for server, login in logins.items()},
        "timeout": timeout,
    }

    def hide(log: str) -> str:
        for text in (value.decode(errors="replace").strip() for value in secrets.values()):
            words = (word for word in text.replace("=", " ").split() if len(word) >= _MIN_WORD)
            for hidden in filter(None, (text, *words)):
                log = log.replace(hidden, "[secret]")
        return log

    code, log = _run_build(host, args, context, report, hide)
    if code:
        lines = [printable(line[:300]) for line in hide(log).splitlines() if line.strip()][-LOG_LINES:]
        kind, cause, hint = CommandFailed, "the build failed", "No service of this stack was changed."
        if code == 124:  # the status of `timeout`
            cause = f"the build took more than the stack's timeout of {timeout:.0f} s"
        elif _is_full("".join(lines)):
            kind, cause, hint = DiskFull, "the build ran out of disk space", f"{hint} {_FREE_SPACE}"
        raise kind(f"building {image}", target=str(host), cause="\n".join([cause, *lines]), hint=hint)


@repeatable
def _run_build(
    host: Target, args: dict[str, Any], context: Files, report: Report, hide: Callable[[str], str]
) -> tuple[int, str]:
    """Answer the requests of :mod:`proxmox_swarm.host.remote.image_build`. Return the builder's exit code and log."""
    from proxmox_swarm.host.remote.image_build import bucket_of, frame
    from proxmox_swarm.host.ssh.dialog import Dialog

    command, what = Connection(host).command(script.ARGV, sudo=True), f"building {args['image']}"
    dialog = Dialog(host, command, script.payload("image_build", args), START_TIMEOUT)
    # The limit covers the installation of buildx or an earlier build, and the build itself.
    limit, shown, shown_at = Deadline.after(2 * args["timeout"] + 60), "", time.monotonic()
    try:
        dialog.start()
        for kind, value, *rest in dialog.messages():
            if kind == "done":
                return value, rest[0]
            if kind == "list":
                asked = set(value)
                part = {name: entry for name, entry in context.listing.items() if bucket_of(name) in asked}
                dialog.write(frame(json.dumps(part).encode()))
            elif kind == "send":
                _upload(dialog, [context.folder / name for name in value], report, host)
                limit = Deadline.after(limit.seconds)
            elif limit.over:
                raise CommandTimeout(what, target=str(host), cause=f"it has not ended after {limit.seconds:.0f} s")
            elif value and time.monotonic() - shown_at >= (SAME_STEP_INTERVAL if value == shown else INTERVAL):
                shown, shown_at = value, time.monotonic()
                report(f"building on {host.node}: {printable(hide(value))[:100]}")
        code, _, stderr = dialog.finish()
        raise _failure(what, host, code, stderr)
    finally:
        dialog.close()


def _upload(dialog: Dialog, paths: Sequence[Path], report: Report, host: Target) -> None:
    from proxmox_swarm.host.remote.image_build import CHUNK, frame

    def chunks() -> Iterator[bytes]:
        for path in paths:
            with suppress(OSError), path.open("rb") as file:  # The builder reports a file that is not as it was listed.
                yield from iter(partial(file.read, CHUNK), b"")
            yield b""

    total = sum(path.stat().st_size for path in paths if path.exists())
    meter, waiting = Meter(report, f"uploading the context to {host.node}", total), bytearray()
    for chunk in chunks():
        meter.add(len(chunk))
        waiting += frame(chunk)
        if len(waiting) >= CHUNK:
            if not dialog.write(bytes(waiting)):
                return
            waiting.clear()
    dialog.write(bytes(waiting))


@repeatable
def remove_contexts(stack: str, host: Target) -> None:
    """Remove the build contexts that a host keeps for a Docker stack. Raises HostError."""
    from proxmox_swarm.host.remote.image_build import KEPT

    if (folder := KEPT / stack).parent == KEPT and stack != "..":
        Connection(host).check(["rm", "-rf", "--", str(folder)], sudo=True, timeout=60)


class Source:
    """An image on a host, from which it is copied."""

    def __init__(self, image: str, host: Target) -> None:
        self._image, self._host = image, host
        self._description: dict[str, Any] = {}

    @repeatable
    def describe(self) -> dict[str, Any]:
        """Read the image's configuration once for all copies, and keep the host from pruning it. Raises HostError."""
        if not self._description:
            self._description = self._ask(self._host, "describe")
        return self._description

    @repeatable
    def copy_to(self, target: Target, report: Report = lambda _: None) -> None:
        """Give a host the layers that it lacks, and the image's name once the image works there. Raises HostError."""
        prepare = partial(self._ask, target, "prepare", **self.describe())
        if (held := prepare()) is None:
            return
        try:
            self._stream(target, held, report, whole=False)
        except DiskFull:
            raise
        except CommandFailed as error:
            if prepare() is None:  # The load collided with one from before a lost connection, which has succeeded.
                return
            report(f"copying the whole image to {target.node}, after: {error.cause.splitlines()[0]}")
            self._stream(target, [None] * len(held), report, whole=True)

    def _ask(self, host: Target, action: str, **more: object) -> Any:
        unit = [files.PRUNE_SERVICE, files.PRUNE_ALL_TEXT, files.PRUNE_TEXT]
        payload = script.payload("image_copy", {"action": action, "image": self._image, "prune_unit": unit, **more})
        done = Connection(host).run(script.ARGV, input=payload, sudo=True, timeout=INSPECT_TIMEOUT)
        if done.code:
            raise _failure(self._action(host), host, done.code, done.stderr)
        return json.loads(done.stdout.splitlines()[-1])

    def _stream(self, target: Target, held: Sequence[object], report: Report, *, whole: bool) -> None:
        from proxmox_swarm.host.ssh.pipe import pipe

        # The writer of a pipe has no input, so its program is an argument. It contains no secret.
        args = {"action": "send", "image": self._image, "held": held, "whole": whole}
        packed = base64.b64encode(
            zlib.compress(f"{script.definitions('image_copy')}\nmain({args!r})".encode())
        ).decode()
        sender = [
            *script.ARGV[:-1],
            "import base64,sys,zlib;exec(zlib.decompress(base64.b64decode(sys.argv[1])))",
            packed,
        ]
        total = sum(size for size, found in zip(self._description["sizes"], held, strict=True) if not found)
        sent, received = pipe(
            (self._host, Connection(self._host).command(sender, sudo=True)),
            (target, Connection(target).command(script.ARGV, sudo=True)),
            script.payload("image_copy", {"action": "receive", "image": self._image}),
            Meter(report, f"copying to {target.node}", total).add,
        )
        if sent[0] > 0 and not _is_full(received[2].decode(errors="replace")):
            raise _failure(self._action(self._host), self._host, *sent)
        if received[0]:
            raise _failure(self._action(target), target, received[0], received[2])

    def _action(self, host: Target) -> str:
        return f"reading {self._image}" if host == self._host else f"loading {self._image} from {self._host.node}"


def _is_full(text: str) -> bool:
    return any(words in text.lower() for words in _NO_SPACE)


def _failure(action: str, host: Target, code: int, stderr: bytes) -> CommandFailed:
    *earlier, last = (stderr.decode(errors="replace").strip() or f"exit code {code}").splitlines()
    cause = "\n".join([last, *earlier[-LOG_LINES:]])
    if _is_full(cause):
        return DiskFull(action, target=str(host), cause=cause, hint=_FREE_SPACE)
    return CommandFailed(action, target=str(host), cause=cause, hint="Fix the cause on that node, then run this again.")
