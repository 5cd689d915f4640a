"""The time on the swarm's clock. Use it for every time that is compared with one from the swarm or from another computer.

The workstation's clock may be wrong. The engines' responses have a ``Date`` header, so no request is needed to correct it.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from datetime import UTC, datetime


@dataclass
class _Offset:
    seconds: float = 0.0
    is_from_manager: bool = False


_offset = _Offset()


def now() -> float:
    """Return the swarm's Unix time, or the workstation's until an engine has responded."""
    return time.time() + _offset.seconds


def utc() -> datetime:
    """Return :func:`now` as a date and time."""
    return datetime.fromtimestamp(now(), UTC)


def workstation_ahead() -> float:
    """Return the seconds by which the workstation's clock is ahead of the swarm's, or 0 until an engine has responded."""
    return -_offset.seconds


def observe(date: str | None, sent: float, *, from_manager: bool) -> None:
    """Take note of a response's ``Date`` header. ``sent`` is the workstation's time before the request.

    The managers write the swarm's timestamps, so another engine counts only until one of them has responded.
    """
    from email.utils import parsedate_to_datetime  # slow to import, and a preview needs no time

    try:
        second = parsedate_to_datetime(date or "").timestamp()
    except ValueError:
        return
    if from_manager or not _offset.is_from_manager:
        # The header has whole seconds, and was written at some moment of the request. Correct only what it disproves.
        _offset.seconds = min(max(_offset.seconds, second - time.time()), second + 1 - sent)
        _offset.is_from_manager = from_manager
