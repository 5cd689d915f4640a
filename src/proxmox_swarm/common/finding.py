"""The result of one check."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Finding:
    """One thing that was checked. ``problem`` is empty where it is in order; ``fix`` is what to do, or to type."""

    what: str
    problem: str = ""
    fix: str = ""
    #: whether `up` can work in spite of the problem
    warning: bool = False

    @property
    def blocks(self) -> bool:
        """Whether the problem has to be fixed first."""
        return bool(self.problem) and not self.warning
