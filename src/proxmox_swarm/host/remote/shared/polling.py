"""Wait for something on a node."""

from __future__ import annotations

import time
from collections.abc import Iterator


def attempts(timeout: float, interval: float) -> Iterator[None]:
    """Yield at once, and again after each pause of ``interval``, until an attempt ends after ``timeout`` seconds."""
    end = time.monotonic() + timeout
    yield
    while time.monotonic() < end:
        time.sleep(interval)
        yield
