"""The pool of open SSH connections, one per host. It runs on the background event loop, so nothing here may block."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, TypeVar

import asyncssh

from proxmox_swarm.common import outage
from proxmox_swarm.common.errors import (
    AuthenticationFailed,
    CommandTimeout,
    ConnectionBroke,
    HostError,
    HostKeyMismatch,
    Unreachable,
)
from proxmox_swarm.host.ssh.credentials import Jump, jump_host, known_hosts, login_options
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.target import Target

#: sshd's default MaxSessions is 10 per connection; one is left free.
MAX_SESSIONS = 9
#: Keepalive interval in seconds, and the number of unanswered keepalives. A silent peer is detected one interval later.
KEEPALIVE = 5
KEEPALIVE_COUNT = 2
#: Opening a channel on a healthy connection takes milliseconds. After this many seconds, the connection counts as dead.
CHANNEL_TIMEOUT = 10.0
#: The same limit for the first session after a login. sshd answers nothing, not even a keepalive, until pam_systemd has
#: started the user's service manager. That takes 10 s on an emulated VM.
FIRST_SESSION_TIMEOUT = 30.0

#: TCP connection timeout. The kernel of a running host responds by the second SYN retransmission, even under load.
DIAL_TIMEOUT = 6.0
#: TCP connection timeout, including DNS, for a host that may be offline. It allows one SYN retransmission.
SHORT_DIAL_TIMEOUT = 1.5
#: Seconds for which a failed connection to such a host is cached, so that a command waits for the host only once.
OFFLINE_FOR = 15.0
#: The pause after a wrong host key or a rejected login. OpenSSH 9.8 penalizes the source address by 1 s and 5 s for these,
#: and blocks it at a total of 15 s (sshd_config(5), PerSourcePenalties). The block also affects the user's own `ssh`.
REFUSED_FOR = 6.0

T = TypeVar("T")
Process = asyncssh.SSHClientProcess[bytes]
Key = tuple[Target, Jump | None]


class Slot:
    """The shared connection to one host. The first caller opens it, and it is reopened if it breaks."""

    def __init__(self, target: Target, jump: Jump | None) -> None:
        self.target = target
        self.jump = jump
        self.sessions = asyncio.Semaphore(MAX_SESSIONS)
        self._connection: asyncssh.SSHClientConnection | None = None
        #: The last connection that has started a session.
        self._ready: asyncssh.SSHClientConnection | None = None
        self._opening: asyncio.Task[asyncssh.SSHClientConnection] | None = None
        self._dial_timeout = 0.0
        self._failure: tuple[float, Unreachable] | None = None
        self.refusal: tuple[float, HostError] | None = None

    async def get(self, timeout: float, tcp_timeout: float | None = None) -> tuple[asyncssh.SSHClientConnection, bool]:
        """Return the connection, and whether it was already open.

        Concurrent callers share one connection attempt and its result; otherwise each would wait in turn for an offline
        host. A caller retries only if its own timeout is longer than that of the shared attempt.
        """
        dial_timeout = tcp_timeout or min(timeout, SHORT_DIAL_TIMEOUT if self.target.may_be_offline else DIAL_TIMEOUT)
        while True:
            if self._connection is not None and not self._connection.is_closed():
                return self._connection, True
            if tcp_timeout is None and self._failure is not None and time.monotonic() < self._failure[0]:
                raise self._failure[1]
            if self.refusal is not None and time.monotonic() < self.refusal[0] + REFUSED_FOR:
                raise self.refusal[1]
            if self._opening is None:
                self._dial_timeout = dial_timeout
                self._opening = asyncio.create_task(self._open(timeout, dial_timeout))
                # Retrieve the exception here, because all callers may have been cancelled by then.
                self._opening.add_done_callback(lambda task: task.cancelled() or task.exception())
            shared_timeout = self._dial_timeout
            try:
                return await asyncio.shield(self._opening), False
            except Unreachable:
                if shared_timeout >= dial_timeout:
                    raise

    async def _open(self, timeout: float, dial_timeout: float) -> asyncssh.SSHClientConnection:
        try:
            self._connection = await _open(self.target, self.jump, timeout, dial_timeout)
            self._failure = None
            outage.LINK.responded(self._first_hop)
            return self._connection
        except Unreachable as error:
            if self.target.may_be_offline:
                self._failure = time.monotonic() + OFFLINE_FOR, error
            raise
        except (HostKeyMismatch, AuthenticationFailed) as error:
            self.refusal = time.monotonic(), error
            raise
        finally:
            self._opening = None

    @property
    def _first_hop(self) -> outage.Endpoint:
        if self.jump is not None:
            return self.jump.host, self.jump.port
        return last_addresses.get(self.target, self.target.address), self.target.port

    async def despite_outages(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Log in or start a session, and try again if this computer's link was the cause of a failure."""
        for number in range(outage.ATTEMPTS - 1):
            started, known_offline = time.monotonic(), self._failure
            try:
                return await attempt()
            except Unreachable as error:
                cause = error.__cause__
                if (known_offline and error is known_offline[1]) or getattr(cause, "errno", None) in outage.REFUSALS:
                    raise
                outage.LINK.expect([self._first_hop])
                check = await asyncio.wrap_future(outage.LINK.check())
                if outage.LINK.is_lost:
                    raise Unreachable(error.action, target=error.target, cause=error.cause, hint=outage.HINT) from error
                # A reset during the login, or an outage that ended just after the last SYN.
                was_brief = (
                    isinstance(cause, ConnectionError | asyncssh.ConnectionLost) and self._first_hop in check.accepting
                )
                if not (check.was_down_since(started) or (was_brief and number == 0)):
                    raise
                self._failure = None
        return await attempt()

    def drop(self, connection: asyncssh.SSHClientConnection) -> None:
        """Close a broken connection and remove it from the slot."""
        if self._connection is connection:
            self._connection = None
        connection.abort()

    async def start(self, command: str, timeout: float) -> Process:
        """Start a command. If a reused connection is dead, reconnect once before the command runs."""
        return await self.despite_outages(lambda: self._start_within(command, timeout))

    async def _start_within(self, command: str, timeout: float) -> Process:
        try:
            async with _with_timeout(timeout, self.target, "connecting by SSH"):
                return await self._start(command, timeout)
        except Unreachable as error:
            logged_in = self._connection is not None and not self._connection.is_closed()
            if logged_in and self._connection is not self._ready and isinstance(error.__cause__, TimeoutError):
                raise _no_session(self.target, timeout) from error
            raise

    async def _start(self, command: str, timeout: float) -> Process:
        while True:
            connection, reused = await self.get(timeout)
            try:
                return await self._start_session(connection, command)
            except (OSError, asyncssh.Error, TimeoutError) as error:
                self.drop(connection)
                if reused:
                    continue
                if isinstance(error, TimeoutError):
                    raise _no_session(self.target, FIRST_SESSION_TIMEOUT) from error
                raise connection_error(self.target, error) from error

    async def _start_session(self, connection: asyncssh.SSHClientConnection, command: str) -> Process:
        async with asyncio.timeout(CHANNEL_TIMEOUT if connection is self._ready else FIRST_SESSION_TIMEOUT):
            process: Process = await connection.create_process(command, encoding=None)
        if connection is not self._ready and not connection.is_closed():
            self._ready = connection
            connection.set_keepalive(count_max=KEEPALIVE_COUNT)
        return process


_slots: dict[Key, Slot] = {}
_jumps: dict[Jump, asyncssh.SSHClientConnection] = {}
_jumping = asyncio.Lock()
#: For each host that is declared by DNS name: the number of logins, and the last address that presented its host key.
logins: Counter[Target] = Counter()
last_addresses: dict[Target, str] = {}


def slot(target: Target) -> Slot:
    """Return the slot for a host and the configured jump host. Call this only on the background loop."""
    key = (target.declared, jump_host())
    return _slots.setdefault(key, Slot(*key))


async def ensure(target: Target, timeout: float, tcp_timeout: float | None = None) -> None:
    """Open a connection to the host within ``timeout`` seconds, unless one is already open.

    A caller that passes ``tcp_timeout`` polls a host that it expects to be down, so it does not wait for the link.
    """

    async def attempt() -> None:
        async with _with_timeout(timeout, target, "connecting by SSH"):
            await slot(target).get(timeout, tcp_timeout)

    await (slot(target).despite_outages(attempt) if tcp_timeout is None else attempt())


async def follow(target: Target, addresses: Sequence[str], timeout: float, tcp_timeout: float) -> None:
    """Connect to a host that is unreachable by its DNS name, trying these addresses instead. Raises HostError."""
    async with _with_timeout(timeout, target, "connecting by SSH"):
        (await _first_with_key(target, addresses, jump_host(), timeout, tcp_timeout)).close()
        slot(target).refusal = None  # the cached rejection came from a different machine
        await slot(target).get(timeout, tcp_timeout)


async def try_login(target: Target, timeout: float) -> None:
    """Test the login with a new connection outside the pool, then close that connection."""
    async with _with_timeout(timeout, target, "connecting by SSH"):
        (await _open(target.declared, jump_host(), timeout, timeout)).close()


async def run(target: Target, command: str, data: bytes, timeout: float) -> tuple[int, bytes, bytes]:
    """Run a command with ``data`` as its stdin. Return its exit code (-1 if a signal ended it), stdout and stderr."""
    host_slot, action = slot(target), f"waiting {timeout:.0f} s for `{command[:60]}`"
    async with contextlib.AsyncExitStack() as stack:
        async with _with_timeout(timeout, target, action):
            await stack.enter_async_context(host_slot.sessions)
        process = await host_slot.start(command, timeout)  # A wait for the link is not the command's time.
        stack.callback(process.close)
        async with _with_timeout(timeout, target, action):
            try:
                # The command may exit without reading its input. Its exit code shows whether it succeeded.
                with contextlib.suppress(BrokenPipeError):
                    process.stdin.write(data)
                    process.stdin.write_eof()
                stdout, stderr = await process.communicate()
            except (OSError, asyncssh.Error) as error:
                raise connection_broke(target) from error
    if process.returncode is None:
        raise connection_broke(target)
    return process.returncode, stdout or b"", stderr or b""


class Running:
    """A running command whose stdin stays open until :meth:`end_input`. Call its methods from outside the event loop."""

    def __init__(self, target: Target, command: str, data: bytes, timeout: float) -> None:
        self._target, self._command, self._data, self._timeout = target, command, data, timeout
        self._slot: Slot | None = None
        self._process: Process | None = None

    def start(self) -> None:
        """Start the command and write the data to its stdin."""
        call(self._start())

    async def _start(self) -> None:
        host_slot = slot(self._target)
        async with _with_timeout(self._timeout, self._target, "connecting by SSH"):
            await host_slot.sessions.acquire()
        self._slot = host_slot
        self._process = await host_slot.start(self._command, self._timeout)
        self._process.stdin.write(self._data)

    def read(self) -> bytes:
        """Return the next chunk of stdout, waiting without a timeout; b"" at end of file. Raises Unreachable."""
        return call(self._read())

    async def _read(self) -> bytes:
        assert self._process is not None, "read() before start()"  # noqa: S101
        try:
            return await self._process.stdout.read(65536)
        except (OSError, asyncssh.Error) as error:
            raise connection_broke(self._target) from error

    def end_input(self) -> None:
        """Close the command's stdin."""
        call(self._end_input())

    async def _end_input(self) -> None:
        if self._process is not None:
            self._process.stdin.write_eof()

    def finish(self) -> tuple[int, bytes, bytes]:
        """Wait for the command to exit, and return its exit code, stdout and stderr."""
        return call(self._finish())

    async def _finish(self) -> tuple[int, bytes, bytes]:
        assert self._process is not None, "finish() before start()"  # noqa: S101
        async with _with_timeout(
            self._timeout, self._target, f"waiting {self._timeout:.0f} s for `{self._command[:60]}`"
        ):
            stdout, stderr = await self._process.communicate()
        if self._process.returncode is None:
            raise connection_broke(self._target)
        return self._process.returncode, stdout or b"", stderr or b""

    def close(self) -> None:
        """Release the SSH session. A command that is still running exits at its next read or write."""
        call(self._close())

    async def _close(self) -> None:
        if self._process is not None:
            self._process.close()
        if self._slot is not None:
            self._slot.sessions.release()
            self._slot = None


@contextlib.asynccontextmanager
async def _with_timeout(timeout: float, target: Target, action: str) -> Any:
    try:
        async with asyncio.timeout(timeout):
            yield
    except TimeoutError as error:
        if action.startswith("connecting"):
            raise Unreachable(
                action,
                target=str(target),
                cause=f"no answer in {timeout:.0f} s",
                hint="Check that the machine is running and reachable from here.",
            ) from error
        raise CommandTimeout(
            action,
            target=str(target),
            cause="the command has not finished",
            hint="It may still be running on the host. Wait until it ends, then try again.",
        ) from error


async def _open(target: Target, jump: Jump | None, timeout: float, tcp_timeout: float) -> asyncssh.SSHClientConnection:
    if target.located:
        return await _open_at(target, jump, timeout, tcp_timeout)
    started, previous = time.monotonic(), [last_addresses[target]] if target in last_addresses else []
    try:
        # Let the jump host resolve the name, because the name may not resolve on this machine.
        addresses = [target.address] if jump is not None else await _resolve(target, tcp_timeout)
    except Unreachable:
        if not previous:
            raise
        addresses = []
    remaining = max(tcp_timeout - (time.monotonic() - started), tcp_timeout / 2)
    connection = await _first_with_key(target, [*addresses, *previous], jump, timeout, remaining)
    logins[target] += 1
    return connection


async def _resolve(target: Target, timeout: float) -> list[str]:
    """Resolve the host's name to IPv4 addresses, which the swarm uses. The system resolver covers /etc/hosts and mDNS."""
    lookup = asyncio.get_running_loop().getaddrinfo(target.address, None, family=socket.AF_INET)
    try:
        return [str(entry[4][0]) for entry in await asyncio.wait_for(lookup, timeout)]
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or f"no answer in {timeout:.0f} s"
        raise Unreachable(
            "connecting by SSH",
            target=str(target),
            cause=f"the name {target.address} does not resolve: {reason}",
            hint=f"Check that the host is on, and that `getent ahostsv4 {target.address}` prints its address here.",
        ) from error


async def _first_with_key(
    target: Target, addresses: Sequence[str], jump: Jump | None, timeout: float, tcp_timeout: float
) -> asyncssh.SSHClientConnection:
    """Try all addresses in parallel, and return the first connection to a machine with the pinned host key.

    No credentials are sent to a machine with a different host key.
    """
    attempts = {
        asyncio.create_task(_open_at(replace(target, address=address), jump, timeout, tcp_timeout)): address
        for address in dict.fromkeys(addresses)
    }
    waiting, winner = set(attempts), None
    try:
        while waiting and winner is None:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            winner = next((attempt for attempt in done if attempt.exception() is None), None)
    finally:
        for attempt in attempts.keys() - {winner}:
            if not attempt.cancel() and attempt.exception() is None:
                attempt.result().close()
    if winner is None:
        raise _not_found(target, {address: attempt.exception() for attempt, address in attempts.items()})
    last_addresses[target] = attempts[winner]
    return winner.result()


def _not_found(target: Target, errors: dict[str, BaseException | None]) -> BaseException:
    causes, other_key = [], False
    for address, error in errors.items():
        # Pass other errors on: a rejected login means that the host was found, and a jump host error is not about it.
        about_host = isinstance(error, HostError) and error.target == str(replace(target, address=address))
        if not about_host or not isinstance(error, Unreachable | HostKeyMismatch):
            assert error is not None  # noqa: S101
            return error
        mismatch = isinstance(error, HostKeyMismatch)
        causes.append(f"{address} presents a different host key" if mismatch else f"{address}: {error.cause}")
        other_key |= mismatch
    # While a host is off, DHCP may give its address to another machine.
    kind = HostKeyMismatch if other_key and not target.may_be_offline else Unreachable
    hint = "Check that the host is on, and that its name resolves to its current address."
    if other_key:
        hint += " If it was reinstalled, compare the key on its console before you change hostKey."
    return kind("connecting by SSH", target=str(target), cause="; ".join(causes), hint=hint)


async def _open_at(
    target: Target, jump: Jump | None, timeout: float, tcp_timeout: float
) -> asyncssh.SSHClientConnection:
    description = str(target)
    try:
        pinned = asyncssh.import_public_key(target.host_key)
    except asyncssh.KeyImportError as error:
        raise HostKeyMismatch(
            "reading the pinned host key", target=description, cause=str(error), hint="Write it as `ssh-ed25519 AAAA…`."
        ) from error
    options: dict[str, Any] = {
        "username": target.user,
        "known_hosts": ([pinned], [], []),
        "config": None,
        "preferred_auth": "publickey",
        "login_timeout": timeout,
        "connect_timeout": timeout,
        "keepalive_interval": KEEPALIVE,
        "keepalive_count_max": math.ceil(FIRST_SESSION_TIMEOUT / KEEPALIVE),  # lowered after the first session
        "compression_algs": ["none"],
        **login_options(),
    }
    try:
        if jump is not None:
            options["tunnel"] = await jump_connection(jump, timeout)
        else:
            options["sock"] = await _dial(target, tcp_timeout)
        return await asyncssh.connect(target.address, target.port, **options)
    except asyncssh.HostKeyNotVerifiable as error:
        raise _mismatch(target) from error
    except asyncssh.KeyExchangeFailed as error:
        # A host that has no key of the pinned type is also a different machine.
        if "host key" in str(error).lower():
            raise _mismatch(target) from error
        raise connection_error(target, error) from error
    except asyncssh.PermissionDenied as error:
        raise AuthenticationFailed(
            f"logging in as {target.user}",
            target=description,
            cause=str(error) or "permission denied",
            hint="Check that the key in PROXMOX_SWARM_SSH_KEY or ssh-agent matches a public key in `access` or, "
            "on an existing host, in ~/.ssh/authorized_keys.",
        ) from error
    except TimeoutError as error:
        raise connection_error(target, ConnectionError(f"no answer in {timeout:.0f} s")) from error
    except (OSError, asyncssh.Error) as error:
        raise connection_error(target, error) from error


async def _dial(target: Target, timeout: float) -> socket.socket:
    loop = asyncio.get_running_loop()
    family, kind, protocol, _, address = (await loop.getaddrinfo(target.address, target.port, type=socket.SOCK_STREAM))[
        0
    ]
    sock = socket.socket(family, kind, protocol)
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        async with asyncio.timeout(timeout):
            await loop.sock_connect(sock, address)
    except TimeoutError:
        sock.close()
        raise ConnectionError(f"port {target.port} does not answer within {timeout:.0f} s") from None
    except BaseException:
        sock.close()
        raise
    return sock


async def jump_connection(jump: Jump, timeout: float) -> asyncssh.SSHClientConnection:
    """Return the connection to the jump host, opening it if necessary."""
    # All hosts share one connection, because sshd drops logins if too many arrive at once (MaxStartups).
    async with _jumping:
        return await _open_jump(jump, timeout)


async def _open_jump(jump: Jump, timeout: float) -> asyncssh.SSHClientConnection:
    existing = _jumps.get(jump)
    if existing is not None and not existing.is_closed():
        return existing
    description = f"jump host {jump.user}@{jump.host}:{jump.port}"
    try:
        _jumps[jump] = await asyncssh.connect(
            jump.host,
            jump.port,
            username=jump.user,
            known_hosts=str(known_hosts()),
            config=None,
            login_timeout=timeout,
            connect_timeout=timeout,
            keepalive_interval=KEEPALIVE,
            **login_options(),
        )
    except asyncssh.HostKeyNotVerifiable as error:
        raise HostKeyMismatch(
            "connecting by SSH",
            target=description,
            cause=str(error),
            hint=f"Add its host key to {known_hosts()}: get it with `ssh-keyscan`, and compare it with the key on that host.",
        ) from error
    except asyncssh.PermissionDenied as error:
        raise AuthenticationFailed(
            "logging in", target=description, cause=str(error), hint="Check that this host accepts your SSH key."
        ) from error
    except (OSError, asyncssh.Error) as error:
        cause = f"no answer in {timeout:.0f} s" if isinstance(error, TimeoutError) else str(error)
        raise Unreachable(
            "connecting by SSH", target=description, cause=cause, hint="Check PROXMOX_SWARM_SSH_JUMP."
        ) from error
    return _jumps[jump]


def connection_error(target: Target, error: BaseException) -> Unreachable:
    """Return the error for a connection that broke or could not be opened."""
    # asyncio's message names the socket call that failed; the operating system's error text is clearer.
    number = error.errno if isinstance(error, OSError) else None
    reason = f"{os.strerror(number)} (port {target.port})" if number else str(error) or type(error).__name__
    return Unreachable(
        "connecting by SSH",
        target=str(target),
        cause=reason,
        hint="Check that the machine is running and reachable from here, then run this again.",
    )


def connection_broke(target: Target) -> ConnectionBroke:
    """Return the error for a connection that broke while a command ran."""
    return ConnectionBroke(
        "running a command by SSH",
        target=str(target),
        cause="the connection broke while the command ran",
        hint="Check this computer's connection (VPN, Wi-Fi) and that the machine is running, then run this again.",
    )


def _no_session(target: Target, timeout: float) -> Unreachable:
    return Unreachable(
        "connecting by SSH",
        target=str(target),
        cause=f"sshd accepted the login but did not start a session within {timeout:.0f} s",
        hint="The machine may be overloaded. Check its CPU, memory and disk load, then run this again.",
    )


def _mismatch(target: Target) -> HostKeyMismatch:
    return HostKeyMismatch(
        "checking the host key",
        target=str(target),
        cause=f"the host's key differs from the pinned key {' '.join(target.host_key.split()[:2])}",
        hint="Another machine has this address, or the node was rebuilt manually. Compare the key on its console before "
        "you change the settings. Nothing was sent to the machine.",
    )
