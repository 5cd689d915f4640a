"""A local Unix socket that forwards each connection to the stdin and stdout of a remote command."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import shutil
import tempfile
from pathlib import Path

import asyncssh

from proxmox_swarm.common import processes, sockets
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.target import Target

#: The maximum of concurrent streams per host. It is below MAX_SESSIONS, so that sessions remain for other commands.
MAX_STREAMS = 5
_PREFIX = "proxmox-swarm-"
_folder: Path | None = None


class Tunnel:
    """Listens on ``path``; each accepted connection starts ``command`` on ``target``.

    If the command cannot be started, the connection is closed immediately. ``why`` then contains the reason, so that the
    client can report it.
    """

    def __init__(self, target: Target, command: str, *, start_timeout: float = 20.0) -> None:
        self.target = target
        self.why: OperationError | str | None = None
        #: The start of the last command's output.
        self.first_bytes = b""
        self._command = command
        self._start_timeout = start_timeout
        self._server, self.path = call(self._listen())

    async def _listen(self) -> tuple[asyncio.Server, Path]:
        self._streams = asyncio.Semaphore(MAX_STREAMS)
        self._running: set[asyncio.Task[None]] = set()
        handle, name = tempfile.mkstemp(dir=_socket_folder(), suffix=".sock")
        os.close(handle)
        path = Path(name)
        path.unlink()  # noqa: ASYNC240 - a local file, so the call does not block
        return await asyncio.start_unix_server(self._accept, path), path

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        if task is not None:
            self._running.add(task)
            task.add_done_callback(self._running.discard)
        host_slot = pool.slot(self.target)
        try:
            async with self._streams, host_slot.sessions:
                process = await host_slot.start(self._command, self._start_timeout)
                try:
                    await self._forward(process, reader, writer)
                finally:
                    process.close()
        except OperationError as error:
            self.why = error
        except (OSError, asyncssh.Error) as error:
            self.why = str(error) or type(error).__name__
        finally:
            writer.close()

    async def _forward(self, process: pool.Process, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def upload() -> None:
            while data := await reader.read(65536):
                process.stdin.write(data)
                await process.stdin.drain()
            process.stdin.write_eof()

        async def download() -> int:
            count = 0
            while data := await process.stdout.read(65536):
                if not count:
                    self.first_bytes = data[:5]
                count += len(data)
                writer.write(data)
                await writer.drain()
            return count

        sending = asyncio.create_task(upload())
        try:
            received = await download()
        finally:
            sending.cancel()
            with contextlib.suppress(asyncio.CancelledError, OSError, asyncssh.Error):
                await sending
        if received:
            self.why = None
        else:
            stderr = (await process.stderr.read(2000)).decode(errors="replace").strip()
            self.why = stderr or "the connection was closed without a response"


def _socket_folder() -> Path:
    """Return this process's private socket directory. It is removed at exit or, after a kill, by the next process."""
    global _folder
    if _folder is None:
        base = sockets.base_folder()
        for stale in base.glob(f"{_PREFIX}{os.getuid()}-*"):
            owner = stale.name.split("-")[3]
            if owner.isdigit() and not processes.exists(int(owner)) and stale.stat().st_uid == os.getuid():
                shutil.rmtree(stale, ignore_errors=True)
        _folder = Path(tempfile.mkdtemp(prefix=f"{_PREFIX}{os.getuid()}-{os.getpid()}-", dir=base))
        atexit.register(shutil.rmtree, _folder, ignore_errors=True)
    return _folder
