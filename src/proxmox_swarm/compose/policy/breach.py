"""A policy violation."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Breach:
    """A violation. ``rule`` is a key of ``policy``; ``text`` describes the problem and the fix."""

    rule: str
    text: str
    #: the service or node, as an exception names it
    service: str | None = None
    node: str | None = None
    #: where it is written
    place: str = ""
