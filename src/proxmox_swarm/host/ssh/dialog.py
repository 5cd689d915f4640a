"""Exchange messages with a command on a host while it runs."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import asyncssh

from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.ssh.pool import Running, connection_broke


class Dialog(Running):
    """A running command that gets more input in response to its output."""

    def messages(self) -> Iterator[list[Any]]:
        """Yield each line of stdout that is a JSON list. The account's shell may print other lines. Raises Unreachable."""
        rest = b""
        while part := self.read():
            *lines, rest = (rest + part).split(b"\n")
            yield from (json.loads(line) for line in lines if line.startswith(b'["'))

    def write(self, data: bytes) -> bool:
        """Write to stdin, at the pace of the connection. Return False if the command has ended. Raises Unreachable."""
        return call(self._write(data))

    async def _write(self, data: bytes) -> bool:
        assert self._process is not None, "write() before start()"  # noqa: S101
        try:
            self._process.stdin.write(data)
            await self._process.stdin.drain()
        except BrokenPipeError:
            return False
        except (OSError, asyncssh.Error) as error:
            raise connection_broke(self._target) from error
        return True
