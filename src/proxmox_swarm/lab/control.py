"""The lab daemon's control socket: one JSON request and one JSON response per connection.

The socket also identifies the daemon's process (SO_PEERCRED, which the kernel translates into the caller's PID
namespace). The lab therefore needs no PID file, which could become stale or refer to a reused PID.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import struct
from collections.abc import Awaitable, Callable, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from proxmox_swarm.common.errors import ReportedError

_MAX_REQUEST_SIZE = 1 << 20


class NotRunningError(ReportedError, RuntimeError):
    """No daemon listens on the lab's control socket."""


class ControlError(ReportedError, RuntimeError):
    """The daemon rejected a request."""


@contextmanager
def _short_path(path: Path) -> Any:
    """Yield an alias of ``path`` that fits in a socket address (108 bytes), however long the path is."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


class Client:
    """A client for the lab daemon whose control socket is ``path``."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def _connect(self, timeout: float) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(timeout)
        try:
            with _short_path(self._path) as name:
                connection.connect(name)
        except OSError as error:
            connection.close()
            raise NotRunningError(
                f"the lab in {self._path.parent.parent} is not running. Start it with `lab up`"
            ) from error
        return connection

    def pid(self) -> int:
        """Return the daemon's PID in the caller's PID namespace. Raises ``NotRunningError``."""
        with self._connect(5.0) as connection:
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        return int(struct.unpack("3i", credentials)[0])

    def ask(self, command: str, timeout: float = 10.0, **arguments: Any) -> Any:
        """Send a request and return its result. Raises ``NotRunningError``, ``ControlError`` or ``TimeoutError``."""
        with self._connect(timeout) as connection:
            connection.sendall(json.dumps({"command": command, **arguments}).encode() + b"\n")
            received = b""
            while block := connection.recv(65536):
                received += block
        if not received:
            raise NotRunningError(f"the lab in {self._path.parent.parent} stopped during the request '{command}'")
        response = json.loads(received)
        if "error" in response:
            raise ControlError(response["error"])
        return response["result"]


Handler = Callable[[Mapping[str, Any]], Awaitable[Any]]


class Server:
    """The server side of the control socket, with one handler per command."""

    def __init__(self, path: Path, handlers: Mapping[str, Handler]) -> None:
        self._path = path
        self._handlers = handlers
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Start listening. Replaces a socket file that a dead daemon left behind."""
        self._path.unlink(missing_ok=True)
        with _short_path(self._path) as name:
            listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            listener.bind(name)
        self._path.chmod(0o600)
        self._server = await asyncio.start_unix_server(self._serve, sock=listener, limit=_MAX_REQUEST_SIZE)

    async def close(self) -> None:
        """Stop listening."""
        if self._server:
            self._server.close()
        self._path.unlink(missing_ok=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            line = await reader.readline()
            if not line:
                return
            request = json.loads(line)
            handler = self._handlers.get(request.pop("command", ""))
            if handler is None:
                response: dict[str, Any] = {"error": "no such command"}
            else:
                try:
                    response = {"result": await handler(request)}
                except (ValueError, RuntimeError) as error:
                    response = {"error": str(error)}
                except (KeyError, TypeError) as error:  # Their texts alone do not say what is wrong.
                    response = {"error": f"{type(error).__name__}: {error}"}
            writer.write(json.dumps(response).encode())
            await writer.drain()
        except (ConnectionError, json.JSONDecodeError):
            pass
        finally:
            writer.close()
