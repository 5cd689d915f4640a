"""Run a remote program on one host with the output of a command on another host as its input."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.host.script import ARGV, parse_result, payload
from proxmox_swarm.host.ssh.connection import Connection


def run_with_output_of(
    source: Connection,
    argv: Sequence[str],
    connection: Connection,
    name: str,
    args: dict[str, Any],
    *,
    what: str,
    passed: Callable[[int], None],
    say: Callable[[str], None],
) -> Any:
    """Run a remote program as root, and pipe the output of a command on ``source`` into it.

    The command also runs as root. Its output is never stored, so it can have any size. ``passed`` and ``say`` are those of
    :func:`proxmox_swarm.host.ssh.pipe.pipe`. Raises CommandFailed if either side fails, CommandTimeout if the transfer
    stalls, and Unreachable.
    """
    from proxmox_swarm.host.ssh.pipe import pipe  # loads asyncssh

    receiver = connection.command(ARGV, sudo=True)
    sent, received = pipe(
        (source.target, source.command(argv, sudo=True)),
        (connection.target, receiver),
        payload(name, args),
        passed,
        say=say,
    )
    if sent[0] > 0:  # report the sender first: the receiver may have failed only because its input was incomplete
        error = sent[1].decode(errors="replace").strip() or f"exit code {sent[0]}"
        raise CommandFailed(what, target=str(source.target), cause=error)
    return parse_result(connection, what, *received)
