"""SSH connections: authentication, reuse and failures."""

from __future__ import annotations

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import asyncssh
import pytest

from proxmox_swarm.common.errors import (
    AuthenticationFailed,
    CommandFailed,
    CommandTimeout,
    HostKeyMismatch,
    Unreachable,
)
from proxmox_swarm.host.ssh import connection as connection_module
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.host.ssh.connection import connect, wait_for_ssh
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.target import Target
from tests import golden
from tests.unit.host.ssh_server import Server


def test_a_command_receives_stdin_and_returns_exit_code_stdout_and_stderr(server: Server) -> None:
    with connect(server.target(), 10) as host:
        result = host.run(["sh", "-c", "cat; echo err >&2; exit 3"], input=b"\x00\xffin", timeout=10)
        assert (result.code, result.stdout, result.stderr) == (3, b"\x00\xffin", b"err\n")
        assert host.run(["printf", "%s|", "a b", "$HOME", "'"], timeout=10).stdout == b"a b|$HOME|'|"


def test_sudo_is_non_interactive_and_skipped_for_root(server: Server) -> None:
    assert connect(server.target(), 10).command(["id", "-u"], sudo=True) == "sudo -n -- id -u"
    assert connect(server.target(user="root"), 10).command(["id"], sudo=True) == "id"
    server.program("sudo", "#!/bin/sh\necho 'sudo: a password is required' >&2; exit 1\n")
    with pytest.raises(CommandFailed, match="a password is required"):
        connect(server.target(), 10).check(["id"], sudo=True, timeout=10)


def test_one_login_serves_all_threads_within_the_limit_of_sessions(server: Server) -> None:
    target = server.target()
    with ThreadPoolExecutor(16) as threads:
        found = list(threads.map(lambda i: connect(target, 10).run(["echo", str(i)], timeout=30).stdout, range(40)))
    assert found == [f"{i}\n".encode() for i in range(40)]
    assert server.logins == 1 and 1 < server.most_sessions <= 9


def test_a_broken_connection_is_replaced_transparently(server: Server) -> None:
    host = connect(server.target(), 10)
    host.run(["true"], timeout=10)
    server.break_connections()
    assert host.run(["echo", "again"], timeout=10).stdout == b"again\n"
    assert server.logins == 2


def test_a_connection_that_breaks_during_a_command_raises_unreachable(server: Server) -> None:
    host = connect(server.target(), 10)
    threading.Timer(0.3, server.break_connections).start()
    with pytest.raises(Unreachable, match=r"n1 \(127.0.0.1\)"):
        host.run(["sleep", "5"], timeout=10)


def test_a_command_timeout_raises_and_keeps_the_connection(server: Server) -> None:
    host = connect(server.target(), 10)
    start = time.monotonic()
    with pytest.raises(CommandTimeout, match="sleep 20"):
        host.run(["sleep", "20"], timeout=0.4)
    assert time.monotonic() - start < 3
    assert host.run(["echo", "ok"], timeout=10).stdout == b"ok\n"
    assert server.logins == 1


def test_another_host_key_is_refused_before_anything_is_sent(server: Server) -> None:
    other = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode()
    with golden.raises(HostKeyMismatch, "n1 (127.0.0.1)"):
        connect(server.target(host_key=other), 10)
    with golden.raises(HostKeyMismatch, "ssh-ed25519"):
        connect(server.target(host_key="ssh-ed25519 nonsense"), 10)
    assert server.logins == 0


@pytest.mark.parametrize("error", [HostKeyMismatch, AuthenticationFailed])
def test_a_host_that_refused_is_dialled_again_only_after_a_pause(server, client_key, monkeypatch, error):
    """sshd locks out a source whose connections fail too often (sshd_config(5), PerSourcePenalties)."""
    other, dialled, dial = asyncssh.generate_private_key("ssh-ed25519"), [], pool._dial
    monkeypatch.setattr(pool, "_dial", lambda *args: dialled.append(args) or dial(*args))
    monkeypatch.setattr(connection_module, "GRACE", 0.3)
    target = server.target(host_key=other.export_public_key().decode()) if error is HostKeyMismatch else server.target()
    other.write_private_key(client_key)
    for attempt in (connect, connect, wait_for_ssh):
        with pytest.raises(error):
            attempt(target, 10)
    assert len(dialled) == 1
    monkeypatch.setattr(pool, "REFUSED_FOR", 0.0)
    with pytest.raises(error):
        connect(target, 10)
    assert len(dialled) == 2


def test_an_unknown_user_key_is_an_authentication_failure(server: Server, client_key: Path) -> None:
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(client_key)
    with golden.raises(AuthenticationFailed, "me", "n1"):
        connect(server.target(), 10)


def test_the_error_for_an_unreadable_key_names_the_file_or_the_agent(
    server: Server, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(tmp_path / "missing"))
    with golden.raises(AuthenticationFailed, "missing", "PROXMOX_SWARM_SSH_KEY"):
        connect(server.target(), 10)
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(tmp_path / "locked", "pkcs8-pem", passphrase="x")
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(tmp_path / "locked"))
    with pytest.raises(AuthenticationFailed, match="ssh-agent"):
        connect(server.target(), 10)


def test_a_refused_connection_raises_unreachable_before_the_timeout(server: Server) -> None:
    target = server.target()
    server.stop()
    start = time.monotonic()
    with golden.raises(Unreachable, "Connection refused", volatile=r"\b\d{5}\b"):
        connect(target, 5)
    assert time.monotonic() - start < 2
    server.start()


@pytest.mark.parametrize(("limit", "seconds"), [("CHANNEL_TIMEOUT", 0.5), ("KEEPALIVE", 0.3)])
def test_the_first_session_may_start_slowly(server, monkeypatch, limit, seconds):
    """sshd answers nothing, not even a keepalive, while pam_systemd starts the user's service manager."""
    monkeypatch.setattr(pool, limit, seconds)
    server.stall = 2
    assert connect(server.target(), 10).run(["echo", "ok"], timeout=10).stdout == b"ok\n"
    assert server.logins == 1


@pytest.mark.parametrize(("limit", "seconds"), [("CHANNEL_TIMEOUT", 0.5), ("KEEPALIVE", 0.3)])
def test_a_connection_that_goes_silent_after_a_session_is_replaced(server, monkeypatch, limit, seconds):
    monkeypatch.setattr(pool, limit, seconds)
    host = connect(server.target(), 10)
    host.run(["true"], timeout=10)
    server.freeze(2)
    assert host.run(["echo", "ok"], timeout=10).stdout == b"ok\n"
    assert server.logins == 2


def test_a_slow_first_session_is_named_when_the_callers_timeout_expires(server):
    server.stall = 4
    connect(server.target(), 10)
    with golden.raises(Unreachable, "n1", "session", "2 s", "overloaded"):
        call(pool.slot(server.target()).start("true", 2))


def test_a_host_that_accepts_the_login_but_starts_no_session_is_reported_as_busy(server, monkeypatch):
    monkeypatch.setattr(pool, "FIRST_SESSION_TIMEOUT", 1.0)
    server.stall = 3
    with golden.raises(Unreachable, "n1", "session", "1 s", "overloaded"):
        call(pool.run(server.target(), "true", b"", 30))


@pytest.mark.parametrize("is_jump_host", [False, True])
def test_a_login_that_times_out_is_reported_with_its_timeout(server, monkeypatch, is_jump_host):
    """A caller that shares another caller's connection attempt gets this error before its own timeout expires."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        if is_jump_host:
            pool.known_hosts().parent.mkdir(parents=True)
            pool.known_hosts().touch()
            monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", f"me@127.0.0.1:{port}")
        with pytest.raises(Unreachable) as raised:
            call(pool.slot(server.target(port=port)).get(1))
    assert raised.value.cause == "no answer in 1 s"


def test_concurrent_callers_share_one_connection_attempt(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """A refresh waits for an offline host once, not once per caller."""
    attempts: list[float] = []

    async def dial(_target: Target, timeout: float) -> socket.socket:
        attempts.append(timeout)
        await asyncio.sleep(min(timeout, 0.6))
        raise ConnectionError("no answer")

    monkeypatch.setattr(pool, "_dial", dial)

    def connection_error(_: int) -> str:
        with pytest.raises(Unreachable) as refused:
            connect(server.target(), 10)
        return refused.value.cause

    start = time.monotonic()
    with ThreadPoolExecutor(8) as threads:
        assert set(threads.map(connection_error, range(8))) == {"no answer"}
    assert time.monotonic() - start < 1.5
    assert attempts == [pool.DIAL_TIMEOUT]


def test_a_failed_short_attempt_does_not_fail_a_caller_with_a_longer_timeout(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    dial = pool._dial

    async def slow(target: Target, timeout: float) -> socket.socket:
        await asyncio.sleep(0.5)
        if timeout < 1:
            raise ConnectionError("no answer")
        return await dial(target, timeout)

    monkeypatch.setattr(pool, "_dial", slow)
    with ThreadPoolExecutor(2) as threads:
        short = threads.submit(lambda: call(pool.ensure(server.target(), 10, tcp_timeout=0.5)))
        time.sleep(0.1)
        long = threads.submit(lambda: connect(server.target(), 10))
        with pytest.raises(Unreachable):
            short.result()
        assert long.result().run(["true"], timeout=10).code == 0


def test_wait_for_ssh_returns_as_soon_as_the_login_succeeds(server: Server) -> None:
    target = server.target()
    server.stop()
    threading.Timer(1.0, server.start).start()
    start = time.monotonic()
    assert wait_for_ssh(target, 20).run(["true"], timeout=10).code == 0
    assert 0.9 < time.monotonic() - start < 3


def test_wait_for_ssh_times_out_with_the_last_error(server: Server) -> None:
    target = server.target()
    server.stop()
    with golden.raises(Unreachable, "1 s", "n1", "Connection refused", volatile=r"\b\d{5}\b"):
        wait_for_ssh(target, 1)
    server.start()


def test_wait_for_ssh_fails_on_a_wrong_host_key_after_the_grace_period(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection_module, "GRACE", 0.5)
    other = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode()
    start = time.monotonic()
    with pytest.raises(HostKeyMismatch):
        wait_for_ssh(server.target(host_key=other), 60)
    assert 0.4 < time.monotonic() - start < 5


def test_files_are_read_and_written_without_leaving_a_temporary_file(server: Server) -> None:
    host = connect(server.target(), 10)
    path = server.folder / "etc" / "sub" / "file"
    owner = f"{path.parent.parent.parent.stat().st_uid}:{path.parent.parent.parent.stat().st_gid}"
    assert host.read_file(str(path)) is None
    host.write_file(str(path), b"one\x00", 0o640, owner)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"one\x00", 0o640)
    host.write_file(str(path), b"", 0o600, owner)
    assert host.read_file(str(path)) == b"" and path.stat().st_mode & 0o777 == 0o600
    assert [p.name for p in path.parent.iterdir()] == ["file"], "no half-written file stays"


def test_an_unknown_or_malformed_jump_host_is_refused(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", f"me@127.0.0.1:{server.port}")
    with golden.raises((HostKeyMismatch, Unreachable), "me@127.0.0.1"):
        connect(server.target(), 10)
    assert server.logins == 0
    monkeypatch.setenv("PROXMOX_SWARM_SSH_JUMP", "no user")
    with pytest.raises(AuthenticationFailed, match=r"user@host\[:port\]"):
        connect(server.target(), 10)
