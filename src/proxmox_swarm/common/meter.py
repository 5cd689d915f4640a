"""Print the progress of a long transfer."""

from __future__ import annotations

import time
from collections.abc import Callable

from proxmox_swarm.common.plural import counted

#: The shortest and the longest time between two lines, in seconds. A transfer of hours must not flood a log.
SHORTEST, LONGEST = 3.0, 30.0


def format_size(count: int) -> str:
    """Format a number of bytes with a binary unit, such as ``1.5 MiB``."""
    for unit, bits in (("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if count >= 1 << bits:
            return f"{count / (1 << bits):.1f} {unit}"
    return counted(count, "byte")


class Meter:
    """The lines ``DOING, 120.0 MiB of 1.0 GiB, 40.0 MiB/s``. ``expected`` is an estimate of the size, or 0."""

    def __init__(
        self, say: Callable[[str], None], doing: str, expected: int = 0, now: Callable[[], float] = time.monotonic
    ) -> None:
        self._say, self._doing, self._expected, self._now = say, doing, expected, now
        self._started = self._printed_at = now()
        self._total = self._printed = 0

    def add(self, count: int) -> None:
        """Count more bytes."""
        self.reach(self._total + count)

    def reach(self, total: int) -> None:
        """Set the number of bytes so far, and print a line if one is due. The rate is that since the last line."""
        self._total, now = total, self._now()
        if total < self._printed:  # The step has started again.
            self._printed_at, self._printed = now, total
        seconds = now - self._printed_at
        if seconds > min(max((self._printed_at - self._started) / 4, SHORTEST), LONGEST):
            of = f" of {format_size(self._expected)}" if self._expected >= total else ""
            rate = format_size(int((total - self._printed) / seconds))
            self._say(f"{self._doing}, {format_size(total)}{of}, {rate}/s")
            self._printed_at, self._printed = now, total
