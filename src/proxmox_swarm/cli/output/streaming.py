"""End a command that prints until it is stopped."""

from __future__ import annotations

import os
import select
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def until_stopped() -> Iterator[None]:
    """Exit without a message: with status 130 on Ctrl-C, and with 0 when the reader closes standard output.

    A closed pipe is detected without another write, so that ``logs -f | grep -m1 ready`` ends at once.
    """
    done = threading.Event()

    def closed(*_: object) -> None:
        if not done.is_set():
            done.set()
            raise BrokenPipeError

    def watch() -> None:
        with suppress(OSError, ValueError):  # the output may have no file descriptor
            poll = select.poll()
            poll.register(sys.stdout.fileno(), 0)  # errors and hang-ups are always reported
            if any(flags & (select.POLLERR | select.POLLHUP) for _, flags in poll.poll()):
                while not done.is_set():  # Python misses a signal that arrives just before it begins to wait.
                    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
                    done.wait(0.5)

    signal.signal(signal.SIGUSR1, closed)
    try:
        threading.Thread(target=watch, daemon=True).start()
        try:
            yield
        finally:
            done.set()
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    except BrokenPipeError:
        # Python flushes standard output at exit, and would report the closed pipe.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(0)
