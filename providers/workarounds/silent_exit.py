"""Pulumi's SDK has no way to stop a program without an error message, and Ctrl-C can end a program with status 0.

After status 0, Pulumi would delete every resource that the program has not declared yet.
"""

from __future__ import annotations

import os
import signal
from typing import NoReturn

#: The exit status that Pulumi reads as "failed, with nothing to report" (pulumi-language-python-exec, 3.259).
STATUS = 32


def stop() -> NoReturn:
    """End the program at once. The run fails without a message, and deletes nothing."""
    os._exit(STATUS)


def stop_on_interrupt() -> None:
    """Make Ctrl-C fail the run, so that Pulumi keeps the resources that the program has not declared yet."""
    signal.signal(signal.SIGINT, lambda *_: stop())
