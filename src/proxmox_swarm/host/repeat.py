"""Repeat a step on hosts after its connection has broken."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TypeVar

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

CONNECT_TIMEOUT = 20.0
#: Seconds for the hosts to respond again.
OUTAGE_TIMEOUT = 90.0
#: A step starts from its beginning, so on a link that keeps breaking it might never end.
ATTEMPTS = 5
PAUSE = 1.0

T = TypeVar("T")


def to_stderr(line: str) -> None:
    """Print a line. Pulumi passes on what a provider prints here."""
    print(line, file=sys.stderr, flush=True)


def repeated(step: Callable[[], T], hosts: Sequence[Target], what: str, say: Callable[[str], None] = to_stderr) -> T:
    """Run a step on hosts that have just responded. If a connection breaks, wait for them and run the step again.

    The interrupted attempt may have finished, or may still be running on a host: the step must allow for both. Raises the
    step's errors, and those of a login.
    """

    def is_back() -> bool | None:
        with suppress(Unreachable):
            for host in hosts:
                connect(host, CONNECT_TIMEOUT)
            return True
        return None

    for _ in range(ATTEMPTS - 1):
        try:
            return step()
        except Unreachable as error:
            say(f"warning: {what} was interrupted on {error.target}: {error.cause}. Trying again")
            if not Deadline.after(OUTAGE_TIMEOUT).poll(is_back, PAUSE):
                raise
    return step()
