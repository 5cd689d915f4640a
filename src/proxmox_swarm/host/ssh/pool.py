"""The open SSH connections of this process, one per host, living on the background loop (nothing here blocks)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import asyncssh

from proxmox_swarm.common.errors import AuthenticationFailed, CommandTimeout, HostError, HostKeyMismatch, Unreachable
from proxmox_swarm.host.ssh.credentials import Jump, jump_host, known_hosts, login_options
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.target import Target

#: sshd's default MaxSessions is 10 per connection; one is left free.
MAX_SESSIONS = 9
#: A peer that vanished without a word is noticed within three times this many seconds.
KEEPALIVE = 5
#: Opening a channel on a healthy connection takes milliseconds; longer means that the peer is gone.
CHANNEL_TIMEOUT = 10.0

#: The kernel of a host that runs answers a connection within its first two repetitions, however busy the host is.
DIAL_TIMEOUT = 6.0
#: For a host that may be offline, its name included: time for one repetition.
SHORT_DIAL_TIMEOUT = 1.5
#: Such a host is not dialled again for this long after a failure, so that a command waits for it only once.
OFFLINE_FOR = 15.0
#: The pause after a wrong host key or a refused login. OpenSSH 9.8 charges a source 1 s for the first and 5 s for the
#: second, and locks it out once it owes 15 s (sshd_config(5), PerSourcePenalties), also for the user's own `ssh`.
REFUSED_FOR = 6.0

Process = asyncssh.SSHClientProcess[bytes]
Key = tuple[Target, Jump | None]


class Slot:
    """One host's connection: opened by whoever comes first, replaced when it is found broken."""

    def __init__(self, target: Target, jump: Jump | None) -> None:
        self.target = target
        self.jump = jump
        self.sessions = asyncio.Semaphore(MAX_SESSIONS)
        self._connection: asyncssh.SSHClientConnection | None = None
        self._opening: asyncio.Task[asyncssh.SSHClientConnection] | None = None
        self._patience = 0.0
        self._failure: tuple[float, Unreachable] | None = None
        self.refusal: tuple[float, HostError] | None = None

    async def get(self, timeout: float, tcp_timeout: float | None = None) -> tuple[asyncssh.SSHClientConnection, bool]:
        """The connection, and whether it was open before.

        Those who ask while somebody is trying share that try and its end: else each of them would wait in turn for a
        host that is off. Only one with more patience than the one who tried tries again.
        """
        patience = tcp_timeout or min(timeout, SHORT_DIAL_TIMEOUT if self.target.may_be_offline else DIAL_TIMEOUT)
        while True:
            if self._connection is not None and not self._connection.is_closed():
                return self._connection, True
            if tcp_timeout is None and self._failure is not None and time.monotonic() < self._failure[0]:
                raise self._failure[1]
            if self.refusal is not None and time.monotonic() < self.refusal[0] + REFUSED_FOR:
                raise self.refusal[1]
            if self._opening is None:
                self._patience = patience
                self._opening = asyncio.create_task(self._open(timeout, patience))
                # Nobody may be left to hear of its failure.
                self._opening.add_done_callback(lambda task: task.cancelled() or task.exception())
            shared = self._patience
            try:
                return await asyncio.shield(self._opening), False
            except Unreachable:
                if shared >= patience:
                    raise

    async def _open(self, timeout: float, patience: float) -> asyncssh.SSHClientConnection:
        try:
            self._connection = await _open(self.target, self.jump, timeout, patience)
            self._failure = None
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

    def drop(self, connection: asyncssh.SSHClientConnection) -> None:
        """Forget a connection that turned out to be broken."""
        if self._connection is connection:
            self._connection = None
        connection.abort()

    async def start(self, command: str, timeout: float) -> Process:
        """Start a command. A kept connection that turns out to be dead is replaced once, before anything has run."""
        async with _limit(timeout, self.target, "connecting by SSH"):
            while True:
                connection, reused = await self.get(timeout)
                try:
                    async with asyncio.timeout(CHANNEL_TIMEOUT):
                        return await connection.create_process(command, encoding=None)
                except (OSError, asyncssh.Error, TimeoutError) as error:
                    self.drop(connection)
                    if not reused:
                        raise lost(self.target, error) from error


_slots: dict[Key, Slot] = {}
_jumps: dict[Jump, asyncssh.SSHClientConnection] = {}
_jumping = asyncio.Lock()
#: For each host that is declared by name: how often it was logged in to, and where its key last answered.
logins: Counter[Target] = Counter()
places: dict[Target, str] = {}


def slot(target: Target) -> Slot:
    """The slot of a host (by way of the jump host of the environment). Only to be called on the background loop."""
    key = (target.declared, jump_host())
    return _slots.setdefault(key, Slot(*key))


async def ensure(target: Target, timeout: float, tcp_timeout: float | None = None) -> None:
    """Have an open connection to the host within ``timeout`` seconds."""
    async with _limit(timeout, target, "connecting by SSH"):
        await slot(target).get(timeout, tcp_timeout)


async def follow(target: Target, addresses: Sequence[str], timeout: float, tcp_timeout: float) -> None:
    """Connect to a named host at one of these addresses, where its name does not lead to it. Raises HostError."""
    async with _limit(timeout, target, "connecting by SSH"):
        (await _first_with_key(target, addresses, jump_host(), timeout, tcp_timeout)).close()
        slot(target).refusal = None  # it came from another machine
        await slot(target).get(timeout, tcp_timeout)


async def try_login(target: Target, timeout: float) -> None:
    """Open a connection that nobody shares, and close it."""
    async with _limit(timeout, target, "connecting by SSH"):
        (await _open(target.declared, jump_host(), timeout, timeout)).close()


async def run(target: Target, command: str, data: bytes, timeout: float) -> tuple[int, bytes, bytes]:
    """Run a command and feed it ``data``: exit code (-1 when a signal ended it), stdout, stderr."""
    place = slot(target)
    async with _limit(timeout, target, f"waiting {timeout:.0f} s for `{command[:60]}`"), place.sessions:
        process = await place.start(command, timeout)
        try:
            # A command that has ended already does not read; whether it succeeded is told by its code.
            with contextlib.suppress(BrokenPipeError):
                process.stdin.write(data)
                process.stdin.write_eof()
            stdout, stderr = await process.communicate()
        except (OSError, asyncssh.Error) as error:
            raise lost(target, error) from error
        finally:
            process.close()
        if process.returncode is None:
            raise lost(target, ConnectionResetError("the connection broke while the command ran"))
        return process.returncode, stdout or b"", stderr or b""


class Running:
    """A command whose stdin stays open until it is told to end. Used from outside the loop."""

    def __init__(self, target: Target, command: str, data: bytes, timeout: float) -> None:
        self._target, self._command, self._data, self._timeout = target, command, data, timeout
        self._place: Slot | None = None
        self._process: Process | None = None

    def start(self) -> None:
        """Start the command and feed it its data."""
        call(self._start())

    async def _start(self) -> None:
        place = slot(self._target)
        async with _limit(self._timeout, self._target, "connecting by SSH"):
            await place.sessions.acquire()
        self._place = place
        self._process = await place.start(self._command, self._timeout)
        self._process.stdin.write(self._data)

    def read(self) -> bytes:
        """Wait for more of its stdout, however long that takes; empty at its end. Raises Unreachable."""
        return call(self._read())

    async def _read(self) -> bytes:
        assert self._process is not None, "read() before start()"  # noqa: S101
        try:
            return await self._process.stdout.read(65536)
        except (OSError, asyncssh.Error) as error:
            raise lost(self._target, error) from error

    def end_input(self) -> None:
        """Close its stdin."""
        call(self._end_input())

    async def _end_input(self) -> None:
        if self._process is not None:
            self._process.stdin.write_eof()

    def finish(self) -> tuple[int, bytes, bytes]:
        """Wait for its end: exit code, stdout, stderr."""
        return call(self._finish())

    async def _finish(self) -> tuple[int, bytes, bytes]:
        assert self._process is not None, "finish() before start()"  # noqa: S101
        async with _limit(self._timeout, self._target, f"waiting {self._timeout:.0f} s for `{self._command[:60]}`"):
            stdout, stderr = await self._process.communicate()
        if self._process.returncode is None:
            raise lost(self._target, ConnectionResetError("the connection broke while the command ran"))
        return self._process.returncode, stdout or b"", stderr or b""

    def close(self) -> None:
        """Give the session back; ends a command that is still running as soon as it reads or writes."""
        call(self._close())

    async def _close(self) -> None:
        if self._process is not None:
            self._process.close()
        if self._place is not None:
            self._place.sessions.release()
            self._place = None


@contextlib.asynccontextmanager
async def _limit(timeout: float, target: Target, what: str) -> Any:
    try:
        async with asyncio.timeout(timeout):
            yield
    except TimeoutError as error:
        if what.startswith("connecting"):
            raise Unreachable(
                what,
                target=str(target),
                cause=f"no answer in {timeout:.0f} s",
                hint="Check that the machine is running and reachable from here.",
            ) from error
        raise CommandTimeout(
            what,
            target=str(target),
            cause="it has not finished",
            hint="It may still run on the host. Then run this again.",
        ) from error


async def _open(target: Target, jump: Jump | None, timeout: float, tcp_timeout: float) -> asyncssh.SSHClientConnection:
    if target.located:
        return await _open_at(target, jump, timeout, tcp_timeout)
    begun, known = time.monotonic(), [places[target]] if target in places else []
    try:
        # A jump host resolves the name itself: it may be the only one that can.
        addresses = [target.address] if jump is not None else await _resolve(target, tcp_timeout)
    except Unreachable:
        if not known:
            raise
        addresses = []
    left = max(tcp_timeout - (time.monotonic() - begun), tcp_timeout / 2)
    connection = await _first_with_key(target, [*addresses, *known], jump, timeout, left)
    logins[target] += 1
    return connection


async def _resolve(target: Target, timeout: float) -> list[str]:
    """The system's resolver also knows /etc/hosts and mDNS. It is asked for IPv4 only, which is what the swarm uses."""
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
    """Try all addresses at once. A machine with another host key is not sent anything."""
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
    places[target] = attempts[winner]
    return winner.result()


def _not_found(target: Target, errors: dict[str, BaseException | None]) -> BaseException:
    causes, other_key = [], False
    for address, error in errors.items():
        # A refused login means that the host was found. Errors of the jump host are not about this host either.
        about_host = isinstance(error, HostError) and error.target == str(replace(target, address=address))
        if not about_host or not isinstance(error, Unreachable | HostKeyMismatch):
            assert error is not None  # noqa: S101
            return error
        mismatch = isinstance(error, HostKeyMismatch)
        causes.append(f"{address} shows another host key" if mismatch else f"{address}: {error.cause}")
        other_key |= mismatch
    # While a host is off, DHCP may give its address to another machine.
    kind = HostKeyMismatch if other_key and not target.may_be_offline else Unreachable
    hint = "Check that the host is on, and that its name leads to its current address."
    if other_key:
        hint += " If it was reinstalled, compare the key on its console before you change hostKey."
    return kind("connecting by SSH", target=str(target), cause="; ".join(causes), hint=hint)


async def _open_at(
    target: Target, jump: Jump | None, timeout: float, tcp_timeout: float
) -> asyncssh.SSHClientConnection:
    where = str(target)
    try:
        pinned = asyncssh.import_public_key(target.host_key)
    except asyncssh.KeyImportError as error:
        raise HostKeyMismatch(
            "reading the pinned host key", target=where, cause=str(error), hint="Write it as `ssh-ed25519 AAAA…`."
        ) from error
    options: dict[str, Any] = {
        "username": target.user,
        "known_hosts": ([pinned], [], []),
        "config": None,
        "preferred_auth": "publickey",
        "login_timeout": timeout,
        "connect_timeout": timeout,
        "keepalive_interval": KEEPALIVE,
        "keepalive_count_max": 2,
        "compression_algs": ["none"],
        **login_options(),
    }
    try:
        if jump is not None:
            options["tunnel"] = await through(jump, timeout)
        else:
            options["sock"] = await _dial(target, tcp_timeout)
        return await asyncssh.connect(target.address, target.port, **options)
    except asyncssh.HostKeyNotVerifiable as error:
        raise _mismatch(target) from error
    except asyncssh.KeyExchangeFailed as error:
        # A host without a key of the pinned kind is another machine too.
        if "host key" in str(error).lower():
            raise _mismatch(target) from error
        raise lost(target, error) from error
    except asyncssh.PermissionDenied as error:
        raise AuthenticationFailed(
            f"logging in as {target.user}",
            target=where,
            cause=str(error) or "permission denied",
            hint="Check that the key in PROXMOX_SWARM_SSH_KEY or ssh-agent belongs to a public key in swarm:access, "
            "or on an existing host to one in ~/.ssh/authorized_keys.",
        ) from error
    except (OSError, asyncssh.Error) as error:
        raise lost(target, error) from error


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


async def through(jump: Jump, timeout: float) -> asyncssh.SSHClientConnection:
    """The connection to the jump host."""
    # One connection for all hosts: sshd drops logins that come too many at a time (MaxStartups).
    async with _jumping:
        return await _open_jump(jump, timeout)


async def _open_jump(jump: Jump, timeout: float) -> asyncssh.SSHClientConnection:
    open_already = _jumps.get(jump)
    if open_already is not None and not open_already.is_closed():
        return open_already
    where = f"jump host {jump.user}@{jump.host}:{jump.port}"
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
            target=where,
            cause=str(error),
            hint=f"Add its host key to {known_hosts()}: get it with `ssh-keyscan`, and compare it with the key on that host.",
        ) from error
    except asyncssh.PermissionDenied as error:
        raise AuthenticationFailed(
            "logging in", target=where, cause=str(error), hint="Check that this host accepts your SSH key."
        ) from error
    except (OSError, asyncssh.Error) as error:
        raise Unreachable(
            "connecting by SSH", target=where, cause=str(error), hint="Check PROXMOX_SWARM_SSH_JUMP."
        ) from error
    return _jumps[jump]


def lost(target: Target, error: BaseException) -> Unreachable:
    """The error for a connection that broke, or never came to be."""
    # asyncio words connection errors by the socket call that failed; the system's own text is the plainer one.
    number = error.errno if isinstance(error, OSError) else None
    reason = f"{os.strerror(number)} (port {target.port})" if number else str(error) or type(error).__name__
    return Unreachable(
        "connecting by SSH",
        target=str(target),
        cause=reason,
        hint="Check that the machine is running and reachable from here, then run this again.",
    )


def _mismatch(target: Target) -> HostKeyMismatch:
    return HostKeyMismatch(
        "checking the host key",
        target=str(target),
        cause=f"it differs from the pinned key {' '.join(target.host_key.split()[:2])}",
        hint="Another machine has this address, or the node was rebuilt by hand. Compare the key on its console before you "
        "change the settings. Nothing was sent to it.",
    )
