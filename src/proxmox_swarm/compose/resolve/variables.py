"""Interpolate a Compose file. A variable without a value is an error, so that a typo is not deployed as an empty string."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from proxmox_swarm.compose import env_files, interpolation
from proxmox_swarm.compose.document import Invalid, Problem, Scalar, Table, map_scalars
from proxmox_swarm.compose.limits import Budget
from proxmox_swarm.compose.report import MAX_FAULTS, Report
from proxmox_swarm.settings.errors import did_you_mean
from proxmox_swarm.settings.yaml_file import MAX_TEXT

_RELATIVE_DEFAULT = re.compile(r"\$\{\w+:?-\.")


@dataclass(frozen=True)
class FromVariable(Scalar):
    """A value that starts with a variable. By the stack's rules, such a path starts at the stack's folder in any file."""

    has_relative_default: bool = False


class Variables:
    """The variables of a stack or of an included project. ``folder`` is where Docker Compose looks for ``.env``."""

    def __init__(
        self, values: Mapping[str, str], folder: Path, as_compose: bool, report: Report, budget: Budget
    ) -> None:
        self.values = values
        self.as_compose = as_compose
        self.report = report
        self.budget = budget
        self._dotenv = folder / ".env"
        self._guesses: dict[str, str] = {}

    def interpolate(self, tree: Table) -> Table:
        """Return the file with all of its values interpolated."""
        changed = {key: map_scalars(node, lambda value, _: self.value(value)) for key, node in tree.entries.items()}
        return Table(changed, tree.place)

    def value(self, value: Scalar) -> Scalar:
        """Return an interpolated value, or an :class:`Invalid` one."""
        if "$" not in value.text:
            return value
        names = interpolation.names_in(value.text)
        self.budget.spend(value.place, 0, sum(len(self.values.get(name, "")) for name in names))
        if not self.report.broken_variables.isdisjoint(names):
            return Invalid(value.text, value.place)
        problems: dict[str, Problem] = {}

        def missing(name: str, message: str) -> None:
            more = f"Or give it a default in the file: ${{{name}:-value}}. A literal dollar sign is written $$."
            why = f"no value for {name}" + (f" ({message})" if message else "")
            problems[name] = Problem(why, f"{self.hint(name)}. {more}", name)

        text = None if self.as_compose else interpolation.substitute_as_stack(value.text, self.values)
        if text is None:
            try:
                text = interpolation.substitute(value.text, self.values, missing=missing, limit=MAX_TEXT)
            except interpolation.InterpolationError as error:
                problems[""] = Problem(f"the value {error.why}", "Write ${NAME}, or $$ for a literal dollar sign.")
        if any("\0" in self.values.get(name, "") for name in names):
            problems[""] = Problem("a variable contains a NUL byte", f"Check stacks.{self.report.stack}.env.")
        if problems or text is None:
            return Invalid(value.text, value.place, problems=tuple(problems.values()))
        for name in names:
            if name not in self.values and name in self._unread:
                self.report.warn(value.place, f"{name} uses its default value. {self.hint(name)}")
        if not self.as_compose and value.text.startswith("$"):
            return FromVariable(text, value.place, has_relative_default=bool(_RELATIVE_DEFAULT.match(value.text)))
        return Scalar(text, value.place)

    def hint(self, name: str) -> str:
        """Return the advice on how to set a missing variable."""
        stack = self.report.stack
        if name in self._unread and name not in self.values:
            return f"{self._dotenv} sets it, but is read only if it is listed in stacks.{stack}.envFile"
        if name not in self._guesses and len(self._guesses) < MAX_FAULTS:  # each guess compares with all names
            self._guesses[name] = did_you_mean(name, self.values.keys() - {name})
        return f"{self._guesses.get(name, '')} Set it in stacks.{stack}.env or envFile".strip()

    @cached_property
    def _unread(self) -> set[str]:
        return env_files.names_in(self._dotenv)
