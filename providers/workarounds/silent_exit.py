"""Pulumi's SDK has no way to stop a program without an error message, and Ctrl-C can end a program with status 0.

After status 0, Pulumi would delete every resource that the program has not declared yet.
"""

from __future__ import annotations

import os
import signal
import threading
from typing import NoReturn

from proxmox_swarm.providers.workarounds import current_run

#: The exit status that Pulumi reads as "failed, with nothing to report" (pulumi-language-python-exec, 3.259).
STATUS = 32


def stop() -> NoReturn:
    """End the program at once. The run fails without a message, and deletes nothing."""
    os._exit(STATUS)


def stop_on_interrupt() -> None:
    """Make Ctrl-C fail the run, so that Pulumi keeps the resources that the program has not declared yet.

    An inline program of the Automation API runs in a thread, which signals do not reach, and needs nothing.
    """
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGINT, lambda *_: stop())


def stop_program_on_interrupt() -> None:
    """Call :func:`stop_on_interrupt` if Pulumi runs this process, and the program has no handler of its own."""
    has_engine = current_run.monitor() is not None and not current_run.is_mocked()
    if has_engine and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        stop_on_interrupt()
