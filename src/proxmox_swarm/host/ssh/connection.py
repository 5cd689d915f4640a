"""A synchronous SSH client for one host, built on connections that a background event loop keeps open.

Every host is verified against its pinned key. All threads share the connections; they are reused by later operations
and dropped when they break. The number of concurrent commands stays below sshd's ``MaxSessions`` (10 by default).

``pool`` is imported on first use, because it loads asyncssh, which a preview does not need.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from types import TracebackType

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import AuthenticationFailed, CommandFailed, HostKeyMismatch, Unreachable
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.target import Target

__all__ = ["Connection", "Result", "Target", "connect", "verify_login", "wait_for_ssh"]

#: During the first boot, a VM may present the image's host keys and reject the user until cloud-init has configured it.
#: After this many seconds, a wrong key or a rejected login is an error.
GRACE = 30.0

#: The cause and the fix for a shell whose output would corrupt Docker's API, and files that are read or copied.
PRINTS = "prints text before it runs a command"
SILENCE = "Make its ~/.bashrc and ~/.ssh/rc print only in interactive sessions."
_READ = 'if [ -e "$1" ]; then exec cat -- "$1"; fi; exit 44'
#: A broken connection looks like the end of the input, so the size is checked.
_WRITE = (
    'set -e; umask 077; mkdir -p -- "${1%/*}"; t=$(mktemp -- "$1.XXXXXX"); trap \'rm -f -- "$t"\' EXIT; '
    'cat >"$t"; [ $(wc -c <"$t") -eq "$4" ]; chown -- "$3" "$t"; chmod -- "$2" "$t"; mv -f -- "$t" "$1"; trap - EXIT'
)


@dataclass(frozen=True)
class Result:
    """The exit code (-1 if a signal ended the command) and the output of a command."""

    code: int
    stdout: bytes
    stderr: bytes


@dataclass(frozen=True)
class Connection:
    """Runs commands on one host. Leaving the ``with`` block keeps the SSH connection open for reuse."""

    target: Target

    def __enter__(self) -> Connection:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        return None

    def command(self, argv: Sequence[str], *, sudo: bool = False) -> str:
        """Return the command line for the host's shell. ``sudo`` is omitted if the user is root."""
        arguments = [*(["sudo", "-n", "--"] if sudo and self.target.user != "root" else []), *argv]
        return shlex.join(arguments)

    def run(self, argv: Sequence[str], *, input: bytes | None = None, sudo: bool = False, timeout: float) -> Result:
        """Run a command and wait up to ``timeout`` seconds for it to exit. A non-zero exit code does not raise an error.

        Secrets belong in ``input``, never in ``argv``, which the host's process list shows. Raises Unreachable,
        AuthenticationFailed, HostKeyMismatch and CommandTimeout.
        """
        from proxmox_swarm.host.ssh import pool
        from proxmox_swarm.host.ssh.loop import call

        code, stdout, stderr = call(pool.run(self.target, self.command(argv, sudo=sudo), input or b"", timeout))
        return Result(code, stdout, stderr)

    def check(self, argv: Sequence[str], *, input: bytes | None = None, sudo: bool = False, timeout: float) -> bytes:
        """Run a command and return its stdout. Raises CommandFailed if it fails, and the errors of :meth:`run`."""
        result = self.run(argv, input=input, sudo=sudo, timeout=timeout)
        if result.code != 0:
            raise CommandFailed(
                f"running {argv[0]}",
                target=str(self.target),
                cause=result.stderr.decode(errors="replace").strip() or f"exit code {result.code}",
                hint="Fix the cause on the host, then run this again.",
            )
        return result.stdout

    @repeatable
    def read_file(self, path: str, *, timeout: float = 30) -> bytes | None:
        """Read a file as root. Return None if the file does not exist."""
        result = self.run(["sh", "-c", _READ, "sh", path], sudo=True, timeout=timeout)
        if result.code == 44:
            return None
        if result.code != 0:
            raise CommandFailed(
                f"reading {path}",
                target=str(self.target),
                cause=result.stderr.decode(errors="replace"),
                hint=f"Check that {self.target.user} may run sudo without a password.",
            )
        return result.stdout

    @repeatable
    def write_file(
        self, path: str, data: bytes, mode: int = 0o644, owner: str = "root:root", *, timeout: float = 30
    ) -> None:
        """Write a file atomically as root, and create missing parent directories."""
        argv = ["sh", "-c", _WRITE, "sh", path, f"{mode:o}", owner, str(len(data))]
        self.check(argv, input=data, sudo=True, timeout=timeout)


def connect(target: Target, timeout: float) -> Connection:
    """Log in to a host, or use the connection that is open already, within ``timeout`` seconds.

    Raises Unreachable, AuthenticationFailed, HostKeyMismatch.
    """
    from proxmox_swarm.host.ssh import pool
    from proxmox_swarm.host.ssh.loop import call

    call(pool.ensure(target, timeout))
    return Connection(target)


def verify_login(target: Target, timeout: float) -> None:
    """Test the login with a new connection, even if one is already open. Raises the errors of :func:`connect`."""
    from proxmox_swarm.host.ssh import pool
    from proxmox_swarm.host.ssh.loop import call

    call(pool.try_login(target, timeout))


def wait_for_ssh(target: Target, deadline: float) -> Connection:
    """Try to log in every 0.2 seconds until the login succeeds, for at most ``deadline`` seconds.

    On timeout, raises the last error: Unreachable, AuthenticationFailed or HostKeyMismatch. The latter two are raised
    earlier if they persist for longer than ``GRACE``.
    """
    from proxmox_swarm.host.ssh import pool
    from proxmox_swarm.host.ssh.loop import call

    limit = Deadline.after(deadline)
    refused_since: float | None = None
    while True:
        try:
            # A booting machine drops packets. Short attempts detect it as soon as it starts to respond.
            call(pool.ensure(target, max(0.5, min(limit.left, 10.0)), tcp_timeout=1.0))
            return Connection(target)
        except (HostKeyMismatch, AuthenticationFailed):
            refused_since = refused_since or limit.clock.now()
            if limit.over or limit.clock.now() - refused_since > GRACE:
                raise
        except Unreachable as error:
            refused_since = None
            if limit.over:
                raise Unreachable(
                    f"waiting {deadline:.0f} s for SSH",
                    target=str(target),
                    cause=error.cause,
                    hint="Check the machine's console. If it is only slow to boot, raise the boot deadline.",
                ) from error
        limit.clock.sleep(0.2)
