"""The guest agent's protocol, against a socket that answers as qemu-ga does."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from proxmox_swarm.lab.machines import AgentError, AgentNotRunning
from proxmox_swarm.lab.machines.agent import SOCKET, ask
from tests import golden

Reply = Callable[[dict[str, object]], bytes]


def with_agent(root: Path, reply: Reply, use: Callable[[], Awaitable[object]]) -> object:
    """Return the result of ``use`` while an agent at ``root`` handles each request with ``reply``."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(reply(json.loads(line)))
            await writer.drain()
        writer.close()

    async def main() -> object:
        (root / SOCKET).parent.mkdir(parents=True)
        server = await asyncio.start_unix_server(serve, str(root / SOCKET))
        async with server:
            return await use()

    return asyncio.run(main())


def synced(request: dict[str, object], response: object) -> bytes:
    if request["execute"] == "guest-sync-delimited":
        return b"\xff" + json.dumps({"return": request["arguments"]["id"]}).encode() + b"\n"
    return json.dumps(response).encode() + b"\n"


def test_a_command_gets_the_guest_prefix_and_returns_its_result(tmp_path: Path) -> None:
    seen = []

    def reply(request: dict[str, object]) -> bytes:
        seen.append(request["execute"])
        return synced(request, {"return": {"id": "debian"}})

    assert with_agent(tmp_path, reply, lambda: ask(tmp_path, "get-osinfo", None, 1)) == {"id": "debian"}
    assert seen == ["guest-sync-delimited", "guest-get-osinfo"]


def test_arguments_are_sent(tmp_path: Path) -> None:
    def reply(request: dict[str, object]) -> bytes:
        return synced(request, {"return": request.get("arguments")})

    arguments = {"path": "/etc/hostname"}
    assert with_agent(tmp_path, reply, lambda: ask(tmp_path, "guest-file-open", arguments, 1)) == arguments


def test_unread_responses_for_an_earlier_client_are_skipped(tmp_path: Path) -> None:
    def reply(request: dict[str, object]) -> bytes:
        stale = b'{"return": "old"}\n\xff{"return": 1}\n' if request["execute"] == "guest-sync-delimited" else b""
        return stale + synced(request, {"return": "new"})

    assert with_agent(tmp_path, reply, lambda: ask(tmp_path, "ping", None, 1)) == "new"


def test_an_error_of_the_agent_keeps_its_class(tmp_path: Path) -> None:
    def reply(request: dict[str, object]) -> bytes:
        return synced(request, {"error": {"class": "CommandNotFound", "desc": "no such command"}})

    with pytest.raises(AgentError, match="no such command") as caught:
        with_agent(tmp_path, reply, lambda: ask(tmp_path, "nonsense", None, 1))
    assert caught.value.kind == "CommandNotFound"


def test_shutdown_expects_no_response(tmp_path: Path) -> None:
    def reply(request: dict[str, object]) -> bytes:
        return synced(request, {}) if request["execute"] == "guest-sync-delimited" else b""

    assert with_agent(tmp_path, reply, lambda: ask(tmp_path, "shutdown", None, 2)) is None


def test_a_missing_socket_raises_agent_not_running(tmp_path: Path) -> None:
    with pytest.raises(AgentNotRunning, match="QEMU guest agent is not running"):
        asyncio.run(ask(tmp_path, "ping", None, 1))


def test_a_timeout_raises_agent_not_running(tmp_path: Path) -> None:
    with golden.raises(AgentNotRunning, "guest-ping"):
        with_agent(tmp_path, lambda request: b"", lambda: ask(tmp_path, "ping", None, 0.2))


def test_a_closed_connection_raises_agent_not_running(tmp_path: Path) -> None:
    async def main() -> None:
        (tmp_path / SOCKET).parent.mkdir(parents=True)
        server = await asyncio.start_unix_server(lambda reader, writer: writer.close(), str(tmp_path / SOCKET))
        async with server:
            with pytest.raises(AgentNotRunning):
                await ask(tmp_path, "ping", None, 1)

    asyncio.run(main())
