"""When to inject a fault: at a delay after ``up`` starts, or during one of its steps."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from tests.lab.support import LabShell, pending

MAX_DELAY = 25.0
POLL = 0.02


@dataclass(frozen=True)
class Step:
    """A resource (type suffix and name) and its operation: creating, updating or deleting."""

    kind: str
    name: str
    operation: str

    def __str__(self) -> str:
        return f"while {self.operation} {self.kind.rpartition(':')[2]} {self.name}"


@dataclass(frozen=True)
class Moment:
    """``seconds`` after the start of the step or, without a step, of ``up``."""

    seconds: float
    step: Step | None = None

    def __str__(self) -> str:
        later = f"{self.seconds:.1f} s after" if self.seconds else ""
        return f"{later or 'at'} the start" if self.step is None else " ".join(filter(None, (later, str(self.step))))


def draw(rng: Random, steps: tuple[Step, ...]) -> Moment:
    """Draw a moment that is based either on time or on one of these steps."""
    if rng.random() < 0.4 or not steps:
        return Moment(round(rng.uniform(0.5, MAX_DELAY), 1))
    return Moment(rng.choice((0.0, 0.0, 0.5, 2.0)), rng.choice(steps))


def reached(moment: Moment, site: LabShell, running: Callable[[], bool]) -> bool:
    """Wait for the moment. Return False if ``running`` becomes false first."""
    file = site.folder / "state" / ".pulumi" / "stacks" / "swarm" / "lab.json"
    seen = 0
    while moment.step is not None:
        if not running():
            return False
        written = file.stat().st_mtime_ns if file.exists() else 0
        if written != seen and pending(site, moment.step.kind, moment.step.name, moment.step.operation):
            break
        seen = written
        time.sleep(POLL)
    deadline = time.monotonic() + moment.seconds
    while time.monotonic() < deadline:
        if not running():
            return False
        time.sleep(POLL)
    return running()
