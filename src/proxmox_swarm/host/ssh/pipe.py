"""Pipe the output of a command on one host into a command on another host, without storing it.

The data goes directly from host to host, or through this process if the hosts cannot connect to each other.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from proxmox_swarm.common import manual
from proxmox_swarm.host.features.firewall_rules import TRANSFER_PORTS
from proxmox_swarm.host.ssh import direct_pipe, relayed_pipe
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.host.ssh.relayed_pipe import Command, Outcome
from proxmox_swarm.host.target import Target

#: The writers and readers that could not connect, so that a command waits for each pair and reports it only once.
_unconnected: set[tuple[Target, Target]] = set()


def _to_stderr(line: str) -> None:
    """Print a line as a provider does."""
    print(line, file=sys.stderr, flush=True)


def pipe(
    writer: Command,
    reader: Command,
    head: bytes,
    passed: Callable[[int], None],
    *,
    say: Callable[[str], None] = _to_stderr,
) -> Outcome:
    """Run both commands once, and send ``head`` and then the writer's output to the reader.

    ``passed`` is called with the number of bytes since its last call, and ``say`` with the warning that the data takes
    this computer's link. Returns the writer's exit code and stderr, and the reader's exit code, stdout and stderr. An exit
    code of -1 means that a signal ended the command, which happens to the writer if the reader exits first. Raises
    ConnectionBroke, after which the commands may still run for a minute; Unreachable, CommandTimeout.
    """
    return call(_pipe(writer, reader, head, passed, say))


async def _pipe(
    writer: Command, reader: Command, head: bytes, passed: Callable[[int], None], say: Callable[[str], None]
) -> Outcome:
    source, target = writer[0], reader[0]
    if (pair := (source.declared, target.declared)) not in _unconnected:
        try:
            return await direct_pipe.run(writer, reader, head, passed)
        except direct_pipe.NotConnected as error:
            if pair not in _unconnected:
                _unconnected.add(pair)
                say(
                    f"{target.node}: warning: the data from {source.node} passes through this computer, because {error}. "
                    f"A direct copy needs the TCP ports {TRANSFER_PORTS[0]} to {TRANSFER_PORTS[-1]} between the nodes. "
                    f"See {manual.page('install#transfers-between-nodes')}."
                )
    return await relayed_pipe.run(writer, reader, head, passed)
