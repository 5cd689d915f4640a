"""Track the steps that are in progress. Operations report steps here, and a display shows them.

Without a display, reporting a step prints nothing.
"""

from __future__ import annotations

import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol

#: A provider's progress message for a node that leaves the swarm. Deleting a Member resource does not always do that.
LEAVING = "drain, leave"
#: The tags of a service's progress lines that `up` always prints. The lines may quote a container, so they are not
#: recorded as effects: Pulumi must mask the secrets in them.
OUTPUT, RESTARTING, UPDATE_FAILED = "| ", "restarting: ", "update failed: "
#: The subject of the progress lines about built images.
BUILD = "build"
#: The subject of the progress lines about an outage of this computer's link.
OUTAGE = "link"


@dataclass
class Step:
    """A unit of work. ``subject`` is a node, a service or a phase, and ``doing`` describes the current activity."""

    subject: str
    doing: str
    #: True for a phase of the run, such as the refresh, which contains more detailed steps.
    phase: bool = False
    #: True if the step's start and end are not printed in a log.
    minor: bool = False
    #: True if the step changes the cluster.
    changes: bool = False
    started: float = 0.0
    #: The outcome. Empty while the step is running, and if it failed.
    result: str = ""


class Display(Protocol):
    """A display of steps. Its methods are never called concurrently."""

    def started(self, step: Step) -> None:
        """Report that a step has started."""

    def ended(self, step: Step, word: str, seconds: float) -> None:
        """Report that a step has ended. ``word`` is ``done`` or ``failed``."""

    def draw(self, running: Sequence[Step], now: float) -> None:
        """Show the running steps. This is called a few times per second, and after other output."""

    def clear(self) -> None:
        """Clear the display before other output is printed."""


class Board:
    """The running steps, and the changes that were started since the display was attached."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.clock = clock
        self.display: Display | None = None
        self.running: dict[object, Step] = {}
        self.changes: list[Step] = []
        self._lock = threading.RLock()
        self._pauses = 0

    @contextmanager
    def shown_on(self, display: Display) -> Iterator[None]:
        """Attach a display."""
        self.display, self.running, self.changes = display, {}, []
        try:
            yield
        finally:
            with self._lock:
                self.display = None
                display.clear()

    def start(self, key: object, step: Step) -> None:
        """Start a step."""
        with self._lock:
            step.started = self.clock()
            self.running[key] = step
            if step.changes:
                self.changes.append(step)
            if self.display is not None:
                self.display.started(step)

    def end(self, key: object, result: str = "", *, failed: bool = False, silent: bool = False) -> None:
        """End a step if it is running. Set ``silent`` if the caller prints the result itself."""
        with self._lock:
            if (step := self.running.pop(key, None)) is None:
                return
            step.result = result
            if self.display is not None and not silent:
                self.display.ended(step, "failed" if failed else "done", self.clock() - step.started)

    @contextmanager
    def phase(self, subject: str, doing: str, *, minor: bool = False) -> Iterator[Step]:
        """Run a block as a phase. Steps that start in the block and are still running at its end are dropped."""
        step, before = Step(subject, doing, phase=True, minor=minor), {*self.running}
        self.start(object(), step)
        try:
            yield step
        finally:
            with self._lock:
                self.running = {key: kept for key, kept in self.running.items() if key in before}

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Pause the display, so that the caller can print or prompt."""
        with self._lock:
            if self.display is not None:
                self.display.clear()
            self._pauses += 1
            try:
                yield
            finally:
                self._pauses -= 1
            self.draw()

    def draw(self) -> None:
        """Redraw the display. During a pause, other threads block here."""
        with self._lock:
            if self.display is not None and not self._pauses:
                self.display.draw(list(self.running.values()), self.clock())


BOARD = Board()


def progress_line(phase: str, text: str, seconds: float) -> str:
    """Format a progress line: subject, detail and duration."""
    width = max(min(54, shutil.get_terminal_size().columns - 18), 1)
    return f"{phase:<9} {text:<{width}} {seconds:>4.0f} s"
