"""Classify engine errors and retry the transient ones. Every retried write reads the current object first."""

from __future__ import annotations

import random
from collections.abc import Callable
from enum import Enum
from typing import TypeVar

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.errors import EngineError, NoManager

T = TypeVar("T")

#: Heartbeats and certificate renewals change a node's version, so conflicts occur even without a second writer.
SEQUENCE_RETRIES = 10
#: An election takes a few election ticks. A swarm without a leader after this many seconds has lost its quorum.
LEADER_TIMEOUT = 90.0
#: Seconds that a read waits for a leader. An election takes 10 to 20 s unless the managers are short of CPU.
READ_TIMEOUT = 30.0
#: Seconds that `status` or a refresh waits for a leader before it reports that there is none.
REPORT_TIMEOUT = 5.0

_LEADERLESS = (
    "does not have a leader",
    "DeadlineExceeded",
    "context deadline exceeded",
    # A manager returns these errors if the leader fails while a request is being forwarded.
    "code = Canceled",
    "code = Unavailable",
    "lost leader status",
    "Manager is being prepared",
    "trouble connecting to the cluster",
    "control.sock",
)


class Retry(Enum):
    """The way to handle an engine error."""

    NEVER = "never"
    REREAD = "the object was changed concurrently: read it again"
    LEADERLESS = "the swarm has no leader: wait; a write that timed out may have been applied"
    JOINING = "the join continues in the background: poll its state"


def classify(error: EngineError) -> Retry:
    """Return how to handle an error, by its text: HTTP 500 and 503 have many causes (moby daemon/cluster/errors.go)."""
    if "update out of sequence" in error.message:
        return Retry.REREAD
    if "Timeout was reached before node joined" in error.message:
        return Retry.JOINING
    if error.status >= 500 and any(text in error.message for text in _LEADERLESS):
        return Retry.LEADERLESS
    return Retry.NEVER


def retry_until(action: Callable[[], T], deadline: Deadline) -> T:
    """Run ``action`` and retry it on transient errors until the deadline. The action must read before it writes.

    Raises the last EngineError, or NoManager if the manager failed and no other manager responds.
    """
    conflicts = 0
    leader_deadline = Deadline.after(min(LEADER_TIMEOUT, deadline.left), deadline.clock)
    pause = 0.1
    while True:
        try:
            return action()
        except EngineError as error:
            kind = classify(error)
            if kind is Retry.REREAD and conflicts < SEQUENCE_RETRIES:
                conflicts += 1
                deadline.clock.sleep(random.uniform(0.01, 0.1))  # noqa: S311 - jitter between writers
            elif kind is Retry.LEADERLESS and not leader_deadline.over:
                deadline.clock.sleep(pause)
                pause = min(pause * 2, 2.0)
            else:
                raise
        except NoManager:
            if leader_deadline.over:
                raise
            deadline.clock.sleep(pause)
            pause = min(pause * 2, 2.0)
