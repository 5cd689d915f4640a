"""What breaks a rule."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Breach:
    """``rule`` is a key of ``policy``; ``text`` says what is there, why that is ruled out, and what to write instead."""

    rule: str
    text: str
    #: the service or node, as an exception names it
    service: str | None = None
    node: str | None = None
    #: where it is written
    place: str = ""
