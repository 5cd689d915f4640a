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


def format_finding(finding: Finding) -> str:
    """Format a finding as one line, with a second line for its fix."""
    if not finding.problem:
        return f"{'ok':<6} {finding.what}"
    fix = f"\n{'':<6} → {finding.fix}" if finding.fix else ""
    return f"{'WRONG' if finding.blocks else 'note':<6} {finding.what}: {finding.problem}{fix}"
