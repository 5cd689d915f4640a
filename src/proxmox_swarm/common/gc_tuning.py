"""Garbage collector settings for short-lived processes. Only entry points apply them, never an import."""

from __future__ import annotations

import atexit
import gc


def tune_gc() -> None:
    """Collect rarely, and not at exit. Most objects come from imports, which leave no garbage."""
    gc.set_threshold(500_000)
    atexit.register(gc.freeze)
