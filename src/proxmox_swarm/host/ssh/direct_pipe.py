"""Pipe one host's command into another's over a TLS connection between them. They run host/remote/peer_stream.py."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from typing import Any, TypeVar

import asyncssh
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from proxmox_swarm.common.errors import ConnectionBroke
from proxmox_swarm.common.text import printable
from proxmox_swarm.host import script
from proxmox_swarm.host.features.firewall_rules import TRANSFER_PORTS
from proxmox_swarm.host.ssh import relayed_pipe
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.ssh.pool import Process, connection_broke, slot
from proxmox_swarm.host.ssh.relayed_pipe import Command, Outcome, exit_code, with_timeout
from proxmox_swarm.host.target import Target

#: Seconds for one host to connect to the other. It allows two SYN retransmissions.
DIAL_TIMEOUT = 4.0
#: Seconds without a sign from this process after which the hosts end the stream. sshd may not notice that for hours.
LEASE = 60.0
#: Seconds for the writer to report its side of a broken stream.
CAUSE_TIMEOUT = 2.0

T = TypeVar("T")


class NotConnected(Exception):
    """The hosts could not connect, for the reason in the message. Neither command has started."""


async def run(writer: Command, reader: Command, head: bytes, passed: Callable[[int], None]) -> Outcome:
    """Run the commands; see :func:`proxmox_swarm.host.ssh.pipe.pipe`. Raises NotConnected, Unreachable, CommandTimeout."""
    (writer_key, writer_certificate), (reader_key, reader_certificate) = _identity("writer"), _identity("reader")
    writing = {"command": writer[1], "identity": writer_key + writer_certificate, "peer": reader_certificate}
    reading = {
        "command": reader[1],
        "identity": reader_key + reader_certificate,
        "peer": writer_certificate,
        "head": base64.b64encode(head).decode(),
        # A host that is declared by name may have another address for SSH than in the swarm.
        "address": "" if reader[0].by_name else reader[0].address,
        "ports": list(TRANSFER_PORTS),
    }
    async with slot(writer[0]).sessions, slot(reader[0]).sessions, contextlib.AsyncExitStack() as stack:
        source, target = _End(writer[0], stack), _End(reader[0], stack)
        _, endpoint = await _both(source.start(writing), target.start(reading))
        source.process.stdin.write(json.dumps(endpoint).encode() + b"\n")
        kind, *details = await with_timeout(relayed_pipe.STALL_TIMEOUT, source.host, source.event())
        if kind == "unconnected":
            await with_timeout(relayed_pipe.STALL_TIMEOUT, target.host, target.cancel())
            raise NotConnected(f"{source.host.node} cannot connect to {endpoint[0]}, port {endpoint[1]}: {details[0]}")
        sending = asyncio.create_task(_sent(source))
        stack.callback(_discard, sending)
        try:
            received = await _received(source.host, target, passed)
        except ConnectionBroke:
            with contextlib.suppress(TimeoutError):  # If the writer has lost this process, that is the cause to report.
                await asyncio.wait_for(sending, CAUSE_TIMEOUT)
            raise
        return await with_timeout(relayed_pipe.STALL_TIMEOUT, source.host, sending), received


async def _sent(source: _End) -> tuple[int, bytes]:
    kind, status, *_ = await source.event()
    return (max(status, -1), await source.errors) if kind == "exit" else (-1, b"")


async def _received(source: Target, target: _End, passed: Callable[[int], None]) -> tuple[int, bytes, bytes]:
    total, waiting_for, has_all = 0, source, False
    while True:
        timeout = relayed_pipe.EXIT_TIMEOUT if has_all else relayed_pipe.STALL_TIMEOUT
        match await with_timeout(timeout, waiting_for, target.event()):
            case ["passed", count, blocked]:
                waiting_for = target.host if blocked else source
                if count > total:
                    passed(count - total)
                    total = count
            case ["received"]:
                waiting_for, has_all = target.host, True
            case ["exit", status, output]:
                return (
                    max(status, -1),
                    base64.b64decode(output),
                    await with_timeout(timeout, target.host, target.errors),
                )
            case ["broken", reason]:
                raise ConnectionBroke(
                    f"receiving data from {source.node}",
                    target=str(target.host),
                    cause=reason,
                    hint="Check that both nodes are running, and the network between them. Then run this again.",
                )


class _End:
    """The program on one of the two hosts. It ends when ``stack`` is closed."""

    def __init__(self, host: Target, stack: contextlib.AsyncExitStack) -> None:
        self.host, self._stack, self._buffer, self._is_ready = host, stack, bytearray(), False

    async def start(self, args: dict[str, Any]) -> list[Any]:
        """Start the program, and return the details of its event ``ready``. Raises NotConnected, HostError."""
        self.process: Process = await slot(self.host).start(
            Connection(self.host).command(script.ARGV), relayed_pipe.CONNECT_TIMEOUT
        )
        self._stack.callback(self.process.close)
        self.errors = asyncio.create_task(self._read(self.process.stderr, -1))
        self._stack.callback(_discard, self.errors)
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(script.payload("peer_stream", {**args, "lease": LEASE, "timeout": DIAL_TIMEOUT}))
        self._stack.callback(_discard, asyncio.create_task(self._renew_lease()))
        ready = await with_timeout(relayed_pipe.STALL_TIMEOUT, self.host, self.event())
        self._is_ready = True
        return ready[1:]

    async def _renew_lease(self) -> None:
        while True:
            await asyncio.sleep(LEASE / 12)
            self.process.stdin.write(b"\n")

    async def event(self) -> list[Any]:
        """Return the program's next event. Raises NotConnected if it could not start, and Unreachable."""
        while True:
            line, newline, rest = self._buffer.partition(b"\n")
            if not newline:
                self._buffer += await self._read(self.process.stdout, 1 << 20) or await self._fail()
                continue
            self._buffer = rest
            if line == b'["expired"]':
                raise connection_broke(self.host)
            if line.startswith(b'["'):
                return list(json.loads(line))

    async def cancel(self) -> None:
        """End the program. Raises Unreachable if it was the link to this host that failed."""
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write_eof()
        await self.process.wait_closed()
        exit_code(self.host, self.process)

    async def _fail(self) -> bytes:
        lines = (await self.errors).decode(errors="replace").strip().splitlines()
        await self.process.wait_closed()
        code = exit_code(self.host, self.process)
        cause = printable(lines[-1]) if lines else f"exit code {code}"
        if not self._is_ready:
            raise NotConnected(f"{self.host.node} cannot prepare a connection: {cause}")
        raise ConnectionBroke(
            "transferring data between hosts", target=str(self.host), cause=cause, hint="Run this again."
        )

    async def _read(self, stream: asyncssh.SSHReader[bytes], size: int) -> bytes:
        try:
            return await stream.read(size)
        except (OSError, asyncssh.Error) as error:
            raise connection_broke(self.host) from error


async def _both(first: Coroutine[Any, Any, T], second: Coroutine[Any, Any, T]) -> list[T]:
    """Run two coroutines at once. If one fails, cancel the other and raise the error."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(first), group.create_task(second)]
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


def _discard(task: asyncio.Task[Any]) -> None:
    """Cancel a task, or retrieve its error, which asyncio would otherwise print."""
    if not task.cancel() and not task.cancelled():
        task.exception()


def _identity(name: str) -> tuple[str, str]:
    """Return a new private key and its certificate, in PEM format.

    The dates do not limit the certificate, so a wrong clock does no harm. Only one process ever trusts it.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    since, until = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number(), since, until)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return private.decode(), builder.sign(key, hashes.SHA256()).public_bytes(pem).decode()
