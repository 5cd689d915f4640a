"""Pulumi closes its providers one by one within five seconds for all; :func:`hasten` makes ours use less of them.

A provider whose turn comes later is said to have "exited prematurely" (pkg/host/host.go, ReleaseContext, 3.259). Most of
the time that our process takes to end goes into Python's last searches for garbage.
"""

from __future__ import annotations

import atexit
import functools
import gc


@functools.cache
def hasten() -> None:
    """Leave what is in memory at the end to the operating system. Other exit handlers still run."""
    atexit.register(gc.freeze)
