"""Pipe the output of a command on one host into a command on another host, through this process, without storing it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import asyncssh

from proxmox_swarm.common.errors import CommandTimeout
from proxmox_swarm.host.ssh.pool import Process, connection_broke, slot
from proxmox_swarm.host.target import Target

CONNECT_TIMEOUT = 20.0
#: Seconds without progress, on either host, after which the transfer fails.
STALL_TIMEOUT = 120.0
#: Seconds for the reader to exit after it has received all data.
EXIT_TIMEOUT = 600.0
CHUNK_SIZE = 1 << 18

T = TypeVar("T")
Command = tuple[Target, str]
#: The writer's exit code and stderr, and the reader's exit code, stdout and stderr.
Outcome = tuple[tuple[int, bytes], tuple[int, bytes, bytes]]


async def run(writer: Command, reader: Command, head: bytes, passed: Callable[[int], None]) -> Outcome:
    """Run the commands; see :func:`proxmox_swarm.host.ssh.pipe.pipe`. Raises Unreachable, CommandTimeout."""
    source, target = slot(writer[0]), slot(reader[0])
    async with source.sessions, target.sessions, contextlib.AsyncExitStack() as stack:
        receiving = await target.start(reader[1], CONNECT_TIMEOUT)
        stack.callback(receiving.close)
        sending = await source.start(writer[1], CONNECT_TIMEOUT)
        stack.callback(sending.close)
        reader_exit = asyncio.create_task(receiving.communicate())
        stack.callback(reader_exit.cancel)
        complete = await _transfer(writer[0], sending, reader[0], receiving, head, passed)
        sent = (-1, b"")
        if complete:
            _, stderr = await with_timeout(STALL_TIMEOUT, writer[0], sending.communicate())
            sent = (exit_code(writer[0], sending), stderr or b"")
        with contextlib.suppress(OSError):  # the reader may have exited; its exit code shows whether it succeeded
            receiving.stdin.write_eof()
        stdout, stderr = await with_timeout(EXIT_TIMEOUT, reader[0], reader_exit)
        return sent, (exit_code(reader[0], receiving), stdout or b"", stderr or b"")


async def _transfer(
    source: Target, sending: Process, target: Target, receiving: Process, head: bytes, passed: Callable[[int], None]
) -> bool:
    """Copy the writer's output to the reader. Return False if the reader exited before the end."""
    try:
        receiving.stdin.write(head)
        while chunk := await with_timeout(STALL_TIMEOUT, source, sending.stdout.read(CHUNK_SIZE)):
            receiving.stdin.write(chunk)
            await with_timeout(STALL_TIMEOUT, target, receiving.stdin.drain())
            passed(len(chunk))
    except BrokenPipeError:
        return False
    except (OSError, asyncssh.Error) as error:
        raise connection_broke(source if sending.stdout.at_eof() else target) from error
    return True


async def with_timeout(seconds: float, target: Target, action: Coroutine[Any, Any, T] | asyncio.Task[T]) -> T:
    """Wait for a step of a transfer. Raises CommandTimeout, which names ``target``."""
    try:
        async with asyncio.timeout(seconds):
            return await action
    except (ConnectionResetError, asyncssh.Error) as error:
        raise connection_broke(target) from error
    except TimeoutError as error:
        raise CommandTimeout(
            "transferring data between hosts",
            target=str(target),
            cause=f"no data was transferred for {seconds:.0f} s",
            hint="Check the disk load on this host, then run this again.",
        ) from error


def exit_code(target: Target, process: Process) -> int:
    """Return the exit code of a command that has ended. Raises ConnectionBroke if its connection broke instead."""
    if process.returncode is None:
        raise connection_broke(target)
    return process.returncode
