"""Singular and plural forms for messages."""

from __future__ import annotations

from collections.abc import Sized


def form(amount: int | Sized, singular: str, plural: str = "") -> str:
    """Return the form that agrees with a number or a collection: ``form(nodes, "is", "are")``.

    The default plural is the singular with an ``s``.
    """
    return singular if _number(amount) == 1 else plural or f"{singular}s"


def counted(amount: int | Sized, singular: str, plural: str = "") -> str:
    """Return the number with its noun: ``1 task``, ``3 tasks``."""
    return f"{_number(amount)} {form(amount, singular, plural)}"


def _number(amount: int | Sized) -> int:
    return len(amount) if isinstance(amount, Sized) else amount


def format_duration(seconds: float) -> str:
    """Format a duration approximately, in days, hours, minutes or seconds."""
    for unit, size in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return counted(round(seconds), "second")
