"""Read the binary output of a command on a host as a stream, without storing it."""

from __future__ import annotations

import io
import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import IO, Any

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.script import CONNECT_TIMEOUT
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target


@contextmanager
def output_of(host: Target, argv: Sequence[str], what: str) -> Iterator[IO[bytes]]:
    """Run a command as root, and yield its output. Its stdin stays open until the block ends.

    If the command fails, the end of the stream or of the block raises CommandFailed. Raises Unreachable.
    """
    marker = secrets.token_hex(8)
    command = Connection(host).command(["sh", "-c", 'echo "$0"; exec "$@"', marker, *argv], sudo=True)
    run = pool.Running(host, command, b"", CONNECT_TIMEOUT)
    try:
        run.start()
        stream = io.BufferedReader(_Output(run, host, what))
        # The account's shell may print a greeting first.
        next((line for line in stream if line.endswith(f"{marker}\n".encode())), None)
        yield stream
        while stream.read(io.DEFAULT_BUFFER_SIZE):
            pass
    finally:
        run.close()


class _Output(io.RawIOBase):
    def __init__(self, run: pool.Running, host: Target, what: str) -> None:
        self._run, self._host, self._what, self._rest, self._has_ended = run, host, what, b"", False

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if not (self._rest or self._has_ended):
            self._rest = self._run.read()
            if not self._rest:
                self._finish()
        part, self._rest = self._rest[: len(buffer)], self._rest[len(buffer) :]
        buffer[: len(part)] = part
        return len(part)

    def _finish(self) -> None:
        code, _, stderr = self._run.finish()
        if code:
            cause = printable(stderr.decode(errors="replace").strip()[-600:]) or f"exit code {code}"
            raise CommandFailed(self._what, target=str(self._host), cause=cause, hint="Run this command again.")
        self._has_ended = True
