"""Tell an outage of this computer's link from a host that is down, and wait for the link.

A host that is down must fail quickly, so that another manager takes over. So when a host is silent, all known hosts are
dialed. If any of them responds, the link works. If none does, although one did earlier, the link is probably down.
"""

from __future__ import annotations

import errno
import functools
import math
import queue
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from typing import ParamSpec, TypeVar

from proxmox_swarm.common.errors import CommandTimeout, ConnectionBroke
from proxmox_swarm.common.steps import BOARD, OUTAGE

P = ParamSpec("P")
T = TypeVar("T")
#: A host's name or address, and a TCP port.
Endpoint = tuple[str, int]

#: Seconds to wait for the link. Noticing the outage takes up to 20 s, and the sum is the timeout of an engine request.
OUTAGE_TIMEOUT = 55.0
#: Seconds for one round of dialing. It allows one SYN retransmission.
DIAL_TIMEOUT = 2.0
#: Seconds that the other hosts get after the first has responded.
SETTLE = 0.3
#: Seconds for which a result is reused. OpenSSH 9.8 penalizes each connection without a login by one second.
RESULT_AGE = 3.0
#: How often one step is tried at most.
ATTEMPTS = 4
#: Errors that only a working link delivers: from the host itself, or from the router of its network.
REFUSALS = (errno.ECONNREFUSED, errno.EHOSTUNREACH)
HINT = "No other host responds either. Check this computer's connection (VPN, Wi-Fi), then run this again."


@dataclass(frozen=True)
class Check:
    """The result of dialing the known hosts."""

    #: The hosts that accept connections now.
    accepting: frozenset[Endpoint] = frozenset()
    #: When the last outage ended, by the monotonic clock.
    back_at: float = -math.inf

    def was_down_since(self, moment: float) -> bool:
        """Return whether the link works again after an outage that lasted beyond ``moment``."""
        return self.back_at > moment


class Link:
    """What one process knows about its link."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: set[Endpoint] = set()
        self._has_worked = False
        self._back_at = self._checked_at = -math.inf
        self._check: Future[Check] | None = None
        #: Whether the last wait timed out. There is no further wait until a host responds.
        self.is_lost = False

    def expect(self, endpoints: Iterable[Endpoint]) -> None:
        """Add hosts that can show that the link works."""
        with self._lock:
            self._known.update(endpoints)

    def responded(self, endpoint: Endpoint) -> None:
        """Record that a host has responded."""
        self.expect([endpoint])
        self._has_worked, self.is_lost = True, False

    def check(self) -> Future[Check]:
        """Dial the known hosts, and wait if the link is down. Concurrent callers share one check."""
        with self._lock:
            if not self._has_worked or self.is_lost:  # A user who forgot the VPN gets the error at once.
                unchecked: Future[Check] = Future()
                unchecked.set_result(Check())
                return unchecked
            if self._check is None or (self._check.done() and time.monotonic() - self._checked_at > RESULT_AGE):
                self._check = Future()
                self._check.set_running_or_notify_cancel()  # One caller must not cancel it for the others.
                threading.Thread(target=self._run, args=(self._check,), daemon=True).start()
            return self._check

    def _run(self, result: Future[Check]) -> None:
        started, answers = time.monotonic(), self._dial_all()
        if not answers:
            _say(f"no host responds, waiting up to {OUTAGE_TIMEOUT:.0f} s for this computer's connection")
            while not answers and time.monotonic() < started + OUTAGE_TIMEOUT:
                answers = self._dial_all()
            if answers:
                self._back_at = time.monotonic()
                _say("the connection works again")
        self.is_lost, self._checked_at = not answers, time.monotonic()
        accepting = frozenset(endpoint for endpoint, accepts in answers.items() if accepts)
        result.set_result(Check(accepting, self._back_at) if answers else Check())

    def _dial_all(self) -> dict[Endpoint, bool]:
        """Return the hosts that respond, each with whether it accepts the connection."""
        with self._lock:
            known = list(self._known)
        results: queue.SimpleQueue[tuple[Endpoint, bool]] = queue.SimpleQueue()
        for endpoint in known:
            threading.Thread(target=_dial, args=(endpoint, results), daemon=True).start()
        answers: dict[Endpoint, bool] = {}
        end = time.monotonic() + DIAL_TIMEOUT
        with suppress(queue.Empty):
            while len(answers) < len(known):
                endpoint, answers[endpoint] = results.get(timeout=max(end - time.monotonic(), 0))
                end = min(end, time.monotonic() + SETTLE)
        return answers


def _dial(endpoint: Endpoint, results: queue.SimpleQueue[tuple[Endpoint, bool]]) -> None:
    try:
        socket.create_connection(endpoint, DIAL_TIMEOUT).close()
        results.put((endpoint, True))
    except (OSError, UnicodeError) as error:
        if getattr(error, "errno", None) in REFUSALS:
            results.put((endpoint, False))


def _say(text: str) -> None:
    with BOARD.paused(), suppress(OSError):
        print(f"{OUTAGE}: {text}", file=sys.stderr, flush=True)


LINK = Link()


def repeatable(step: Callable[P, T]) -> Callable[P, T]:
    """Decorate a step that may run twice on a host, even at the same time. It is repeated if the link interrupts it."""

    @functools.wraps(step)
    def run(*args: P.args, **options: P.kwargs) -> T:
        for _ in range(ATTEMPTS - 1):
            started = time.monotonic()
            try:
                return step(*args, **options)
            except ConnectionBroke:
                continue  # The next login waits for the link, or fails because the host is down.
            except CommandTimeout:
                if not LINK.check().result().was_down_since(started):
                    raise
        return step(*args, **options)

    return run
