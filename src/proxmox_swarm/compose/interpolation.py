"""Interpolate ``$NAME`` and ``${NAME:-default}``, following the rules of Docker Compose.

Source: compose-spec/compose-go, template/template.go. There is one difference: Compose replaces an unset variable with an
empty string and warns. Here it is an error, because it would truncate a password at a ``$``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from proxmox_swarm.settings.errors import did_you_mean

#: The maximum nesting depth of default values.
MAX_DEPTH = 16
#: The maximum length of a result. Linux cannot pass a longer variable to a program (MAX_ARG_STRLEN).
MAX_LENGTH = 128 << 10

_NAME = "[_a-zA-Z][_a-zA-Z0-9]*"
_START = re.compile(rf"\$(?:\$|(?P<named>{_NAME})|\{{(?:(?P<braced>{_NAME})(?P<operator>\}}|:?[-+?]))?)")
# Compose skips the character that follows an opening brace.
_BRACES = re.compile(r"\{.?|\}|\n")
_USE = re.compile(rf"\$(?:\$|\{{?({_NAME}))")
_STACK_EXPRESSION = rf"({_NAME})(:?[-?][^}}]*+|)"
_STACK_START = re.compile(rf"\$(?:\$|{_STACK_EXPRESSION}|\{{{_STACK_EXPRESSION}\}}|)")
_LITERAL = "For a literal dollar sign write $$, or put the whole value in single quotes."


class InterpolationError(ValueError):
    """A text cannot be interpolated. The message never quotes the text, which may be a password."""

    def __init__(self, why: str, hint: str) -> None:
        super().__init__(why)
        self.why = why
        self.hint = hint


def names_in(text: str) -> list[str]:
    """Return the name in each use of a variable."""
    return [name for name in _USE.findall(text) if name]


def substitute(
    text: str,
    variables: Mapping[str, str],
    depth: int = 0,
    *,
    missing: Callable[[str, str], None] | None = None,
    limit: int = MAX_LENGTH,
) -> str:
    """Return the text with its variables interpolated. Raises InterpolationError.

    If ``missing`` is given, it receives each variable without a value, and the message of ``${NAME:?message}``.
    """
    if depth > MAX_DEPTH:
        raise InterpolationError(f"has more than {MAX_DEPTH} nested defaults", "Reduce the nesting.")
    parts, at, length = [], 0, 0
    while length <= limit and (found := _START.search(text, at)):
        parts.append(text[at : found.start()])
        at, name, operator, operand = found.end(), found["named"] or found["braced"], found["operator"] or "", ""
        if found[0].startswith("${") and operator != "}":
            end = _closing_brace(text, at) if operator else None
            if end is None:
                raise InterpolationError("has an incomplete or invalid ${ expression", f"Write ${{NAME}}. {_LITERAL}")
            operand, at = text[at:end], end + 1
        is_set = bool(variables.get(name)) if operator.startswith(":") else name in variables
        value = variables.get(name, "") if name else "$"
        if operator.endswith("+" if is_set else "-"):
            value = substitute(operand, variables, depth + 1, missing=missing, limit=limit)
        elif name and not is_set and not operator.endswith("+"):
            if missing is None:
                raise _unset(name, operator, variables)
            missing(name, operand)
        parts.append(value)
        length += len(value)
    filled = "".join(parts) + text[at:]
    if len(filled) > limit:
        raise InterpolationError(f"is longer than {limit >> 10} KiB", "Put it in a config or a secret.")
    return filled


def substitute_as_stack(text: str, variables: Mapping[str, str]) -> str | None:
    """Return the text as ``docker stack deploy`` interpolates it, or None if no stack can have been deployed with it.

    Source: docker/cli cli/compose/template. A default is literal and needs no braces, and only the last error counts.
    """
    # The pattern would search the rest of the text again for each unclosed expression.
    if "${" in text.replace("$$", "").rpartition("}")[2]:
        return None
    parts, at, failed = [], 0, False
    for found in _STACK_START.finditer(text):
        name, rest, braced = found[1] or found[3], found[2] or found[4] or "", bool(found[3])
        has_default = braced and rest.lstrip(":").startswith("-")
        if (name and name not in variables and not has_default) or (braced and "${" in rest):
            return None
        value: str | None = "$"
        if found[0] != "$$":
            # The CLI would take the text after a hyphen in ${NAME:?a-b} as a default.
            rest = "".join(rest.partition("?")[:2]) if braced and not has_default else rest
            value = _stack_value(name + rest, variables) if name else None
            failed = value is None
        parts += [text[at : found.start()], value or ""]
        at = found.end()
    return None if failed else "".join(parts) + text[at:]


def _stack_value(expression: str, variables: Mapping[str, str]) -> str | None:
    operator = next((operator for operator in (":-", "-", ":?") if operator in expression), "?")
    name, _, operand = expression.partition(operator)
    if variables.get(name) or (name in variables and not operator.startswith(":")):
        return variables[name]
    return operand if operator.endswith("-") else None


def _unset(name: str, operator: str, variables: Mapping[str, str]) -> InterpolationError:
    if not operator:  # The name may be the rest of a password.
        why = "has a $ followed by the name of an unset variable"
        return InterpolationError(why, f"Set it on an earlier line. {_LITERAL}")
    if operator.endswith("?"):
        hint = "Set it on an earlier line, or in the stack's env."
        return InterpolationError(f"requires {name}, which has no value", hint)
    advice = f"Set it on an earlier line, or give it a default: ${{{name}:-}}."
    hint = f"{did_you_mean(name, variables)} {advice} {_LITERAL}"
    return InterpolationError(f"uses {name}, which has no value", hint.strip())


def _closing_brace(text: str, start: int) -> int | None:
    """Return the index of the brace that closes the one before ``start``, or else of the line's last ``}``, or None."""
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
