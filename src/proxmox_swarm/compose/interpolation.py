"""Fills in ``$NAME`` and ``${NAME:-default}`` by the rules of Docker Compose.

Source: compose-spec/compose-go, template/template.go. One difference: Compose makes an empty text of a variable that is not
set, and warns. Here that is an error, because it cuts a password at its ``$``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from proxmox_swarm.settings.errors import did_you_mean

#: Defaults inside of defaults.
MAX_DEPTH = 16
#: Characters of a result. Linux passes no longer variable to a program (MAX_ARG_STRLEN).
MAX_LENGTH = 128 << 10

_NAME = "[_a-zA-Z][_a-zA-Z0-9]*"
_START = re.compile(rf"\$(?:\$|(?P<named>{_NAME})|\{{(?:(?P<braced>{_NAME})(?P<operator>\}}|:?[-+?]))?)")
# Compose does not look at the character after an opening brace.
_BRACES = re.compile(r"\{.?|\}|\n")
_LITERAL = "For a literal dollar sign write $$, or put the whole value in single quotes."


class InterpolationError(ValueError):
    """A text cannot be interpolated. The message never quotes the text, which may be a password."""

    def __init__(self, why: str, hint: str) -> None:
        super().__init__(why)
        self.why = why
        self.hint = hint


def substitute(text: str, known: Mapping[str, str], depth: int = 0) -> str:
    """The text with its variables filled in. Raises InterpolationError."""
    if depth > MAX_DEPTH:
        raise InterpolationError(f"has more than {MAX_DEPTH} defaults inside of each other", "Use fewer.")
    parts, at, length = [], 0, 0
    while length <= MAX_LENGTH and (found := _START.search(text, at)):
        parts.append(text[at : found.start()])
        at = found.end()
        if found[0] == "$$":
            value = "$"
        elif name := found["named"]:
            if name not in known:
                raise InterpolationError("has a $ before a name that has no value", f"Set it further up. {_LITERAL}")
            value = known[name]
        elif found["operator"] == "}":
            value = _value(found["braced"], known)
        else:
            end = _closing_brace(text, at) if found["operator"] else None
            if end is None:
                raise InterpolationError("has a ${ that is not a complete variable", f"Write ${{NAME}}. {_LITERAL}")
            value = _operate(found["braced"], found["operator"], text[at:end], known, depth)
            at = end + 1
        parts.append(value)
        length += len(value)
    filled = "".join(parts) + text[at:]
    if len(filled) > MAX_LENGTH:
        raise InterpolationError(f"is longer than {MAX_LENGTH >> 10} KiB", "Put it into a config or a secret.")
    return filled


def _value(name: str, known: Mapping[str, str]) -> str:
    if name not in known:
        hint = f"{did_you_mean(name, known)} Set it further up, or give it a default: ${{{name}:-}}. {_LITERAL}"
        raise InterpolationError(f"uses {name}, which has no value", hint.strip())
    return known[name]


def _operate(name: str, operator: str, operand: str, known: Mapping[str, str], depth: int) -> str:
    is_set = bool(known.get(name)) if operator.startswith(":") else name in known
    if operator.endswith("+"):
        return substitute(operand, known, depth + 1) if is_set else ""
    if is_set:
        return known[name]
    if operator.endswith("?"):
        raise InterpolationError(f"requires {name}, which has no value", "Set it further up, or in the stack's env.")
    return substitute(operand, known, depth + 1)


def _closing_brace(text: str, start: int) -> int | None:
    """The brace that matches the one before ``start``, else the last one of the line."""
    level, last = 1, None
    for found in _BRACES.finditer(text, start):
        if found[0] == "\n":
            break
        if found[0].endswith("}"):
            last = found.end() - 1
        level += -1 if found[0] == "}" else 1
        if not level:
            break
    return last
