"""Requests and answers over one stream, both ways and many at a time: one JSON object a line."""

import asyncio
import itertools
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from proxmox_swarm.lab.machines.agent import AgentError, AgentNotRunning
from proxmox_swarm.lab.machines.command import CommandError
from proxmox_swarm.lab.machines.machine import MachineError

LIMIT = 128 << 20  # bytes in one line: a guest agent answers up to 64 MB
#: What the other side raised is raised here again.
ERRORS = {error.__name__: error for error in (AgentNotRunning, CommandError, MachineError)}

GONE = "the virtual machine that the lab's nodes run in has ended"

Handler = Callable[..., Awaitable[Any]]


class ChannelClosed(MachineError):
    """The other side is gone."""


class Channel:
    """One end; ``handlers`` answer what the other end asks for."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, handlers: Mapping[str, Handler]
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._handlers = handlers
        self._numbers = itertools.count()
        self._waiting: dict[int, asyncio.Future[Any]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._gone = False

    async def ask(self, name: str, /, **arguments: Any) -> Any:
        """What the other end answers. Raises what it raised, `ChannelClosed` when it is gone."""
        if self._gone:
            raise ChannelClosed(GONE)
        number = next(self._numbers)
        answer = self._waiting[number] = asyncio.get_running_loop().create_future()
        try:
            self._send({"ask": name, "number": number, "arguments": arguments})
            return await answer
        finally:
            del self._waiting[number]

    async def serve(self) -> None:
        """Handles what comes until the other end is gone."""
        try:
            while line := await self._reader.readline():
                self._take(json.loads(line))
        finally:
            self._gone = True
            for answer in self._waiting.values():
                if not answer.done():
                    answer.set_exception(ChannelClosed(GONE))

    def _take(self, message: dict[str, Any]) -> None:
        if "ask" in message:
            task = asyncio.create_task(self._answer(message))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            return
        answer = self._waiting.get(message["number"])
        if answer is None or answer.done():
            return  # whoever asked has given up
        if "error" not in message:
            answer.set_result(message["result"])
        elif message["error"] == AgentError.__name__:
            answer.set_exception(AgentError(message["kind"], message["text"]))
        else:
            answer.set_exception(ERRORS.get(message["error"], MachineError)(message["text"]))

    async def _answer(self, message: dict[str, Any]) -> None:
        answer: dict[str, Any] = {"number": message["number"]}
        try:
            answer["result"] = await self._handlers[message["ask"]](**message["arguments"])
        except AgentError as error:
            answer |= {"error": AgentError.__name__, "text": str(error), "kind": error.kind}
        except Exception as error:  # noqa: BLE001 - whoever asked shall know, whatever it is
            answer |= {"error": type(error).__name__, "text": str(error) or type(error).__name__}
        self._send(answer)

    def _send(self, message: dict[str, Any]) -> None:
        self._writer.write(json.dumps(message).encode() + b"\n")
