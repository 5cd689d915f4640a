"""Start ``up`` or ``deploy`` again after a wait for the lock, another run's change, or a short outage of the backend.

Each attempt reads the settings and the state again, so no decision is based on what was true before the wait.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import TypeVar

from proxmox_swarm.common.deadline import SYSTEM_CLOCK, Clock, Deadline
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner.backend_errors import BackendError
from proxmox_swarm.runner.lock import WAIT_OPTION, Locked, StateChanged
from proxmox_swarm.runner.run import Say, require_free
from proxmox_swarm.runner.stack import Stack

T = TypeVar("T")
#: The average seconds between two checks of the lock. The pauses vary, or two waiting runs would keep colliding.
POLL = 3.0
#: The number of new starts that need no wait.
MAX_RESTARTS = 2


def repeat(
    attempt: Callable[[bool], T], stack: Callable[[], Stack], say: Say, wait: float = 0, clock: Clock = SYSTEM_CLOCK
) -> T:
    """Return the result of ``attempt``, whose argument is true on the first call. Waits ``wait`` seconds for the lock."""
    deadline: Deadline | None = None  # starts at the first refusal
    is_first, restarts = True, 0
    while True:
        try:
            return attempt(is_first)
        except Locked as error:
            if error.is_stale and restarts < MAX_RESTARTS:  # the next attempt releases it
                restarts += 1
            else:
                deadline = deadline or Deadline.after(wait, clock)
                _wait(stack(), error, deadline, say)
        except StateChanged:
            if restarts >= MAX_RESTARTS and (deadline is None or deadline.over):
                raise
            restarts += 1
            say("state     changed by another run: starting again")
        except BackendError as error:
            # Pulumi has already retried a write for a minute, and the command has retried its own reads.
            if not (error.in_run and error.is_transient) or error.is_unsaved or restarts >= MAX_RESTARTS:
                raise
            restarts += 1
            say("state     the connection to the backend broke: starting again")
        is_first = False


def _wait(stack: Stack, locked: Locked, deadline: Deadline, say: Say) -> None:
    """Return when the stack is free. Raises Locked at the deadline."""
    shown = ""
    with BOARD.phase("lock", "waiting for another run", minor=True):
        while not deadline.over:
            if locked.problem != shown:
                say(f"waiting   up to {format_duration(deadline.left)}: {(shown := locked.problem)}")
            deadline.clock.sleep(min(POLL * random.uniform(0.5, 1.5), deadline.left))  # noqa: S311
            try:
                return require_free(stack)
            except Locked as error:
                locked = error
    if deadline.seconds:
        advice = f"It was not released within {format_duration(deadline.seconds)} ({WAIT_OPTION})"
    else:
        advice = f"To wait for the lock, add {WAIT_OPTION} 10m"
    raise Locked(locked.problem, f"{locked.advice}. {advice}", is_stale=locked.is_stale) from None
