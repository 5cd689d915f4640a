"""What a command on one host writes is what a command on another one reads: it passes through here and is not kept."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import asyncssh

from proxmox_swarm.common.errors import CommandTimeout
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.ssh.pool import Process, lost, slot
from proxmox_swarm.host.target import Target

CONNECT = 20.0
#: So long nothing may move, at either end.
STALLED = 120.0
#: For the reader to come to its end, once it has everything.
ENDING = 600.0
PART = 1 << 18

T = TypeVar("T")
Command = tuple[Target, str]


def pipe(
    writer: Command, reader: Command, head: bytes, passed: Callable[[int], None]
) -> tuple[tuple[int, bytes], tuple[int, bytes, bytes]]:
    """Run both; the reader gets ``head`` first. ``passed`` is called with the size of each part that went through.

    Returns exit code and stderr of the writer, and exit code, stdout and stderr of the reader; -1 where a signal ended it,
    as it does a writer whose reader has ended before. Raises Unreachable, CommandTimeout.
    """
    return call(_pipe(writer, reader, head, passed))


async def _pipe(
    writer: Command, reader: Command, head: bytes, passed: Callable[[int], None]
) -> tuple[tuple[int, bytes], tuple[int, bytes, bytes]]:
    source, target = slot(writer[0]), slot(reader[0])
    async with source.sessions, target.sessions, contextlib.AsyncExitStack() as stack:
        receiving = await target.start(reader[1], CONNECT)
        stack.callback(receiving.close)
        sending = await source.start(writer[1], CONNECT)
        stack.callback(sending.close)
        end = asyncio.create_task(receiving.communicate())
        stack.callback(end.cancel)
        whole = await _pass_on(writer[0], sending, reader[0], receiving, head, passed)
        sent = (-1, b"")
        if whole:
            _, stderr = await _within(STALLED, writer[0], sending.communicate())
            sent = (_code(writer[0], sending), stderr or b"")
        with contextlib.suppress(OSError):  # one that has ended does not read: its code tells how it went
            receiving.stdin.write_eof()
        stdout, stderr = await _within(ENDING, reader[0], end)
        return sent, (_code(reader[0], receiving), stdout or b"", stderr or b"")


async def _pass_on(
    source: Target, sending: Process, target: Target, receiving: Process, head: bytes, passed: Callable[[int], None]
) -> bool:
    """All that one writes goes to the other; False where that one ended before."""
    try:
        receiving.stdin.write(head)
        while part := await _within(STALLED, source, sending.stdout.read(PART)):
            receiving.stdin.write(part)
            await _within(STALLED, target, receiving.stdin.drain())
            passed(len(part))
    except BrokenPipeError:
        return False
    except (OSError, asyncssh.Error) as error:
        raise lost(source if sending.stdout.at_eof() else target, error) from error
    return True


async def _within(seconds: float, target: Target, action: Coroutine[Any, Any, T] | asyncio.Task[T]) -> T:
    try:
        async with asyncio.timeout(seconds):
            return await action
    except TimeoutError as error:
        raise CommandTimeout(
            "passing data from host to host",
            target=str(target),
            cause=f"nothing moved for {seconds:.0f} s",
            hint="Check the load of its disk, then run this again.",
        ) from error


def _code(target: Target, process: Process) -> int:
    if process.returncode is None:
        raise lost(target, ConnectionResetError("the connection broke while data passed through it"))
    return process.returncode
