"""Collects the faults and warnings of one stack's files, so that all are reported in one run."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from proxmox_swarm.compose.document import Place, Refused, Scalar
from proxmox_swarm.swarm.engine.errors import StackUnreadable

#: Reading stops at so many faults.
MAX_FAULTS = 50
#: Characters of a cause; it may quote a value of any length.
_LONGEST = 600


class Stop(Exception):
    """Reading cannot continue. The report has the reason."""


class Report:
    """The faults and warnings of a stack. Aliases and ``extends`` repeat lines; each message is kept once."""

    def __init__(self, stack: str, hidden: Collection[str] = ()) -> None:
        """``hidden`` are values that no message may show."""
        self.stack = stack
        self._hidden = hidden
        #: Values that have a fault. The Docker CLI does not get them: it would report them again.
        self.rejected: set[Scalar] = set()
        #: Variables whose definition has a fault. Their uses are not reported.
        self.broken_variables: set[str] = set()
        #: Whether reading stopped before all faults could be found.
        self.incomplete = False
        self._faults: dict[str, Place | None] = {}
        self._warnings: dict[str, None] = {}

    @property
    def failed(self) -> bool:
        """Whether there is a fault."""
        return bool(self._faults)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings, in the order in which they were added."""
        return tuple(self._warnings)

    def warn(self, place: Place | None, text: str) -> None:
        """Add a warning."""
        text = without(self._hidden, text)
        self._warnings[_one_line(f"{place.file}, line {place.line}: {text}" if place else text)] = None

    def refuse(self, place: Place, why: str, hint: str) -> None:
        """Add a fault of a line. Raises Stop at MAX_FAULTS."""
        why = without(self._hidden, why)
        why = why if len(why) <= _LONGEST else f"{why[:_LONGEST]}…"
        action = f"reading stack {self.stack} from {place.file}"
        cause = _one_line(f"line {place.line}: {why}")
        self.add(StackUnreadable(action, cause=cause, hint=without(self._hidden, hint)), place)

    def reject(self, value: Scalar, why: str, hint: str) -> None:
        """Add a fault of a value, and keep the value from the Docker CLI."""
        self.rejected.add(value)
        self.refuse(value.place, why, hint)

    def add(self, error: StackUnreadable, place: Place | None = None) -> None:
        """Add a fault. Raises Stop at MAX_FAULTS."""
        self._faults[_one_line(str(error))] = place
        if len(self._faults) >= MAX_FAULTS:
            self.incomplete = True
            raise Stop

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Add the fault that ends the block, and go on after it."""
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
                    hint=f"Put the file there, or set its path in stacks.{self.stack}.file, files or envFile.",
                )
            )

    def text(self) -> str:
        """All faults, one on each line, by file and line."""
        files = list(dict.fromkeys(place.file for place in self._faults.values() if place))

        def order(fault: str) -> tuple[int, int]:
            place = self._faults[fault]
            return (files.index(place.file), place.line) if place else (-1, 0)

        more = [f"Stack {self.stack} may have more faults. Fix these and run again."] if self.incomplete else []
        return "\n".join([*sorted(self._faults, key=order), *more])


def without(hidden: Collection[str], text: str) -> str:
    """Remove the hidden values from a text, also where they are quoted with escapes."""
    for value in filter(None, hidden):
        for form in dict.fromkeys((value, repr(value)[1:-1], json.dumps(value, ensure_ascii=False)[1:-1])):
            text = text.replace(form, "[secret]")
    return text


def _one_line(text: str) -> str:
    """Escape line breaks and control characters, so that a quoted value cannot pass for another message."""
    return text if text.isprintable() else "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
