"""Collect the errors and warnings in one Docker stack's files, so that all of them are reported in one run."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from proxmox_swarm.common.text import printable
from proxmox_swarm.compose.document import Invalid, Node, Place, Refused, Scalar, scalars
from proxmox_swarm.swarm.engine.errors import StackUnreadable

#: The number of errors at which reading stops.
MAX_FAULTS = 50
#: Longer causes are truncated, because a cause may quote a value of any length.
_MAX_CAUSE_LENGTH = 600


class Stop(Exception):
    """The signal that reading cannot continue. The report contains the reason."""


class Report:
    """The errors and warnings of a stack. Each message is kept once, although aliases and ``extends`` repeat lines."""

    def __init__(self, stack: str, hidden: Collection[str] = ()) -> None:
        """Create an empty report. ``hidden`` are secret values that are redacted from every message."""
        self.stack = stack
        self._hidden = hidden
        #: Invalid values. They are not passed to the Docker CLI, which would report them again.
        self.rejected: set[Scalar] = set()
        #: Variables with an invalid definition. Their uses are not reported as further errors.
        self.broken_variables: set[str] = set()
        #: Whether reading stopped before all errors could be found.
        self.incomplete = False
        self._faults: dict[str, Place | None] = {}
        self._warnings: dict[str, None] = {}
        #: The words of each command that contains a secret. Splitting may have cut or unescaped its value.
        self.hidden_commands: set[tuple[str, ...]] = set()
        #: What was translated. These need no action, so only `stacks add` prints them.
        self.notes: dict[str, None] = {}

    @property
    def places(self) -> list[Place]:
        """The locations of the errors."""
        return [place for place in self._faults.values() if place]

    @property
    def failed(self) -> bool:
        """Whether the report contains an error."""
        return bool(self._faults)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings, in the order in which they were added."""
        return tuple(self._warnings)

    def warn(self, place: Place, text: str) -> None:
        """Add a warning."""
        text = redact_values(self._hidden, text)
        self._warnings[_one_line(f"{place}: {text}")] = None

    def hides(self, text: str) -> bool:
        """Return whether a text contains a secret value."""
        return any(value and value in text for value in self._hidden)

    def note(self, place: Place, text: str) -> None:
        """Record a translation."""
        self.notes[_one_line(f"{redact_values(self._hidden, text)} ({place.file.name}, line {place.line})")] = None

    def refuse(self, place: Place, why: str, hint: str) -> None:
        """Add an error at a file and line. Raises Stop at MAX_FAULTS errors."""
        why = redact_values(self._hidden, why)
        why = why if len(why) <= _MAX_CAUSE_LENGTH else f"{why[:_MAX_CAUSE_LENGTH]}…"
        action = f"reading stack {self.stack} from {place.file}"
        cause = _one_line(f"line {place.line}: {why}")
        self.add(StackUnreadable(action, cause=cause, hint=redact_values(self._hidden, hint)), place)

    def reject(self, value: Scalar, why: str, hint: str) -> None:
        """Add an error for a value, and withhold the value from the Docker CLI."""
        if value not in self.rejected:
            self.rejected.add(value)
            self.refuse(value.place, why, hint)

    def reject_invalid(self, tree: Node) -> None:
        """Reject each value of a tree that could not be resolved."""
        for value in (value for value in scalars(tree) if isinstance(value, Invalid)):
            self.rejected.add(value)
            for why, hint, variable in value.problems:
                if not variable or variable not in self.broken_variables:
                    self.broken_variables.add(variable)
                    self.refuse(value.place, why, hint)

    def add(self, error: StackUnreadable, place: Place | None = None) -> None:
        """Add an error. Raises Stop at MAX_FAULTS errors."""
        self._faults[_one_line(str(error))] = place
        if len(self._faults) >= MAX_FAULTS:
            self.incomplete = True
            raise Stop

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Catch an error raised in the ``with`` block, add it to the report, and continue after the block."""
        try:
            yield
        except Refused as error:
            self.refuse(error.place, error.why, error.hint)
        except StackUnreadable as error:
            self.add(error)
        except OSError as error:
            self.add(
                StackUnreadable(
                    f"reading stack {self.stack} from {error.filename}",
                    cause=error.strerror or str(error),
                    hint=f"Create the file, or correct its path in stacks.{self.stack}.file, files or envFile.",
                )
            )

    def text(self) -> str:
        """Return all errors, one per line, sorted by file and line number."""
        files = list(dict.fromkeys(place.file for place in self.places))

        def order(fault: str) -> tuple[int, int]:
            place = self._faults[fault]
            return (files.index(place.file), place.line) if place else (-1, 0)

        more = [f"Stack {self.stack} may have more errors. Fix these and run again."] if self.incomplete else []
        return "\n".join([*sorted(self._faults, key=order), *more])


def redact_values(hidden: Collection[str], text: str) -> str:
    """Redact the ``hidden`` values in a text, including their Python-escaped and JSON-escaped forms."""
    for value in filter(None, hidden):
        for form in dict.fromkeys((value, repr(value)[1:-1], json.dumps(value, ensure_ascii=False)[1:-1])):
            text = text.replace(form, "[secret]")
    return text


def _one_line(text: str) -> str:
    """Escape line breaks and control characters, so that a quoted value cannot look like a separate message."""
    return printable(text, keep="", replacement=lambda char: repr(char)[1:-1])
