"""The result of a check. The check decides how severe a problem is, and commands only display or enforce that."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.effects import Effect


@dataclass(frozen=True)
class Finding:
    """The result of checking ``what``. ``problem`` is empty if the check passed; ``fix`` is an instruction or a command.

    ``what`` and ``fix`` are empty if the sentences of ``problem`` already contain them.
    """

    what: str
    problem: str = ""
    fix: str = ""
    #: True if `up` can work despite the problem.
    warning: bool = False
    #: The entry for the plan, if the problem is something that the run does.
    effect: Effect | None = None

    @staticmethod
    def refusal(message: str) -> Finding:
        """Return a problem that stops `up`. The message names its subject and the fix."""
        return Finding("", message)

    @staticmethod
    def note(message: str) -> Finding:
        """Return a problem that does not stop `up`. The message names its subject and the fix."""
        return Finding("", message, warning=True)

    @staticmethod
    def of(effect: Effect) -> Finding:
        """Return a warning about an effect of the run."""
        return Finding("", str(effect), warning=True, effect=effect)

    @property
    def blocks(self) -> bool:
        """Whether the problem must be fixed before `up` can work."""
        return bool(self.problem) and not self.warning

    @property
    def summary(self) -> str:
        """The subject and the problem, without ``fix``."""
        return ": ".join(filter(None, (self.what, self.problem)))

    def blocking_if(self, condition: bool) -> Finding:
        """Return this finding, reduced to a warning unless the condition holds."""
        return self if condition else replace(self, warning=True)

    def masked(self, without_secrets: Callable[[str], str]) -> Finding:
        """Return this finding with the secrets removed from its message."""
        what, problem, fix = map(without_secrets, (self.what, self.problem, self.fix))
        return replace(self, what=what, problem=problem, fix=fix)

    def __str__(self) -> str:
        return self.summary + (f" → {self.fix}" if self.problem and self.fix else "")


def refusals_in(findings: Iterable[Finding]) -> list[str]:
    """Return the message of each problem that stops `up`, once."""
    return list(dict.fromkeys(str(finding) for finding in findings if finding.blocks))


def warnings_in(findings: Iterable[Finding]) -> list[str]:
    """Return the message of each problem that does not stop `up`, once."""
    return list(dict.fromkeys(str(finding) for finding in findings if finding.problem and finding.warning))


def format_finding(finding: Finding) -> str:
    """Format a finding as a line of a checklist, with a second line for its fix."""
    if not finding.problem:
        return f"{'ok':<6} {finding.what}"
    fix = f"\n{'':<6} → {hints.as_typed(finding.fix)}" if finding.fix else ""
    return f"{'WRONG' if finding.blocks else 'note':<6} {finding.summary}{fix}"
