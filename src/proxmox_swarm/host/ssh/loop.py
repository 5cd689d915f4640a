"""One event loop per process, in a background thread, through which synchronous code calls asyncssh."""

from __future__ import annotations

import asyncio
import atexit
import threading
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

#: Seconds that the process waits at exit for the loop to finish its current callback.
SUSPEND_TIMEOUT = 5.0

_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def background_loop() -> asyncio.AbstractEventLoop:
    """Return the event loop, starting it on first use. Its daemon thread does not prevent the process from exiting."""
    global _loop
    with _lock:
        if _loop is None:
            _loop = asyncio.new_event_loop()
            threading.Thread(target=_loop.run_forever, name="proxmox-swarm-ssh", daemon=True).start()
            atexit.register(_suspend, _loop)
        return _loop


def _suspend(loop: asyncio.AbstractEventLoop) -> None:
    """Block the loop's thread between two callbacks, so that the process can exit safely.

    At exit, Python ends a running daemon thread with pthread_exit. If the thread is inside the Rust code of
    ``cryptography``, the process aborts with "FATAL: exception not rethrown" (python/cpython issue 87135).
    The loop is not stopped, because a stopped loop's pending tasks would print warnings when they are destroyed.
    """
    suspended = threading.Event()

    def block() -> None:
        suspended.set()
        threading.Event().wait()

    loop.call_soon_threadsafe(block)
    suspended.wait(SUSPEND_TIMEOUT)


def call(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the background loop and return its result. The coroutine must enforce its own timeout."""
    future = asyncio.run_coroutine_threadsafe(coroutine, background_loop())
    try:
        return future.result()
    except BaseException:
        future.cancel()
        raise
