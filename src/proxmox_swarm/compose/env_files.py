"""Read env files, following Docker Compose's rules.

Source: compose-spec/compose-go, dotenv/parser.go and dotenv/env.go. The stack's ``env`` is used instead of the shell's
environment. Errors never quote a value, because it may be a password.
"""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from proxmox_swarm.compose import document
from proxmox_swarm.compose.document import Place, Refused
from proxmox_swarm.compose.interpolation import InterpolationError, substitute
from proxmox_swarm.compose.report import Report

#: The limits for all env files of a stack together: the number of definitions, and of characters after interpolation.
MAX_VARIABLES = 10_000
MAX_TEXT = 1 << 20
#: The name is not printed, because the line may be the rest of a password.
NO_VALUE = "a name without = has no effect; write NAME=value, or set it in the stack's env"

_BLANKS = "\t\v\f\r \x85\xa0"
_BETWEEN = re.compile(r"(?:\s++|#[^\n]*+)*+")
_NAME = re.compile(
    rf"(?:export[ \t][{_BLANKS}]*+)?(?P<name>[\w.\[\]-]*+)[{_BLANKS}]*+(?:(?P<assigned>[=:])[{_BLANKS}]*+|(?=\n)|\Z)"
)
_LINE = re.compile(r"[^\n]*")
_QUOTED = {quote: re.compile(rf"{quote}((?:[^{quote}\\]++|\\.)*+){quote}", re.DOTALL) for quote in "'\""}
_ESCAPE = re.compile(r"\\(?:0(?P<octal>[0-9]{0,3})|.)", re.DOTALL)
_ESCAPES: dict[str, dict[str, str]] = {
    "'": {r"\'": "'"},
    '"': {
        f"\\{letter}": replacement
        for letter, replacement in zip('abfnrtv"\\$', [*'\a\b\f\n\r\t\v"\\', "$$"], strict=True)
    },
}


@dataclass(frozen=True)
class Entry:
    """A variable definition. ``value`` is None for a name without ``=``. A ``literal`` value is not interpolated."""

    name: str
    value: str | None
    place: Place
    literal: bool = False
    #: The number of lines that the definition spans.
    lines: int = 1

    def resolve(self, available: Mapping[str, str]) -> str:
        """Return the interpolated value. Raises InterpolationError."""
        text = self.value or ""
        if "\0" in text:
            raise InterpolationError("contains a NUL byte", "Remove the NUL byte.")
        return substitute(text.replace("$", "$$") if self.literal else text, available)


def read(
    files: Iterable[Path], given: Mapping[str, str] = MappingProxyType({}), report: Report | None = None
) -> dict[str, str]:
    """Return the variables that the files define. A later definition overrides an earlier one.

    ``$NAME`` is looked up in ``given`` first, then in the earlier definitions. Errors in individual lines are added to
    ``report``, or raised if there is no report. Raises OSError and Refused.
    """
    found: dict[str, str] = {}
    available = ChainMap(dict(given), found)
    refuse = report.refuse if report else document.refuse_now
    size = 0
    for count, entry in enumerate((entry for file in files for entry in _entries(file, report)), start=1):
        if entry.value is not None:
            try:
                found[entry.name] = entry.resolve(available)
                size += len(entry.name) + len(found[entry.name])
            except InterpolationError as error:
                refuse(entry.place, f"the value of {entry.name} {error.why}", error.hint)
                found[entry.name] = "?"  # so that the lines that use it are not reported too
                if report:
                    report.broken_variables.add(entry.name)
        elif report and entry.name not in available:
            report.warn(entry.place, NO_VALUE)
        if count > MAX_VARIABLES or size > MAX_TEXT:
            why = f"the env files contain more than {MAX_VARIABLES:,} variables or {MAX_TEXT >> 20} MiB of values"
            raise Refused(entry.place, why, "Put large values in a config or a secret.")
    return found


def names_in(file: Path) -> set[str]:
    """Return the names of the variables that a file defines, or an empty set if it cannot be read."""
    try:
        return {entry.name for entry in _entries(file, None)} if file.is_file() else set()
    except (OSError, Refused):
        return set()


def check_line_endings(text: str, file: Path, report: Report) -> None:
    """Warn about a file whose lines end with a carriage return only, which Docker reads as one line."""
    if "\r" in text.strip() and "\n" not in text.strip():
        report.warn(Place(file, 1), "the lines end with CR, so Docker reads them as one line; save the file with LF")


def _entries(file: Path, report: Report | None) -> Iterator[Entry]:
    text = document.text_of(file)
    if report:
        check_line_endings(text, file, report)
    return parse(text, file, report.refuse if report else document.refuse_now)


def parse_raw(text: str, file: Path, refuse: document.Refuse) -> Iterator[Entry]:
    """Yield the definitions as the Docker CLI reads them (docker/cli pkg/kvfile): a value is the rest of its line.

    A definition that the CLI would reject, such as ``export A=1``, is read by Compose's rules.
    """
    definitions = {entry.place.line: entry for entry in parse(text, file, lambda *_: None)}
    lines, index = [line.removesuffix("\r").lstrip() for line in text.split("\n")], 0
    while index < len(lines):
        whole = definitions.get(index + 1)
        start, index = index, index + (whole.lines if whole else 1)
        found = [(n, *lines[n].partition("=")) for n in range(start, index) if lines[n][:1] not in ("", "#")]
        if all(re.fullmatch(r"[^ \t]+", name) for _, name, _, _ in found):
            for number, name, assigned, value in found:
                if assigned or (
                    whole and whole.value is None
                ):  # Any other line may be part of a key, and is not printed.
                    yield Entry(name, value if assigned else None, Place(file, number + 1), literal=True)
        elif whole:
            yield whole
        else:
            refuse(Place(file, start + 1), "expected NAME=value", "Start a comment with #.")


def parse(text: str, file: Path, refuse: document.Refuse) -> Iterator[Entry]:
    """Yield the definitions in a file's text."""
    at = counted = 0
    line = 1
    while (at := _end(_BETWEEN, text, at)) < len(text):
        line, counted = line + text.count("\n", counted, at), at
        place = Place(file, line)
        start = _NAME.match(text, at)
        if start is None or not start["name"]:
            refuse(
                place, "expected NAME=value", "A name may contain letters, digits, _, . and -. Start a comment with #."
            )
            at = _end(_LINE, text, at)
            continue
        name, at = start["name"], start.end()
        quote = text[at : at + 1]
        if not start["assigned"]:
            yield Entry(name, None, place)
        elif quote not in _QUOTED:
            value_start, at = at, _end(_LINE, text, at)
            yield Entry(name, text[value_start:at].partition(" #")[0].rstrip(), place)
        elif quoted := _QUOTED[quote].match(text, at):
            at = quoted.end()
            yield Entry(name, _unescaped(quoted[1], quote), place, quote == "'", quoted[0].count("\n") + 1)
        else:
            refuse(place, f"the value of {name} has no closing quote", f"Close it with {quote}.")
            at = _end(_LINE, text, at)


def _unescaped(text: str, quote: str) -> str:
    def replacement(escape: re.Match[str]) -> str:
        if (digits := escape["octal"]) is not None and quote == '"':
            return chr(int(digits, 8)) if re.fullmatch("[0-3][0-7]{2}", digits) else f"\\{digits}"
        return _ESCAPES[quote].get(escape[0], escape[0])

    return _ESCAPE.sub(replacement, text)


def _end(pattern: re.Pattern[str], text: str, at: int) -> int:
    found = pattern.match(text, at)
    return found.end() if found else at
