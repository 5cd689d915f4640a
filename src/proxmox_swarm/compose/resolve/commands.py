"""Split a ``command`` or an ``entrypoint`` into words. Neither of Docker's tools runs a shell, and they split differently."""

from __future__ import annotations

import re
from dataclasses import dataclass

from proxmox_swarm.compose.document import Invalid, Items, Node, Scalar, Table, is_text
from proxmox_swarm.compose.report import Report

_QUOTED = r"""'(?P<single>[^']*+)'|"(?P<double>(?:[^"\\]|\\.)*+)"|(?P<escaped>\\.)|(?P<space>[ \t\r\n])"""
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)


@dataclass(frozen=True)
class _Syntax:
    token: re.Pattern[str]
    escapes: dict[str, str]
    has_comments: bool


#: mattn/go-shellwords 1.0.14 keeps command substitutions as text, and stops at a shell operator.
_COMPOSE = _Syntax(
    re.compile(
        _QUOTED + r"""|(?P<end>[;&|<>])|(?P<text>`(?:[^`\\]|\\.)*+`|\$\((?:[^()\\]|\\.)*+\)|[^'"\\`()])""", re.DOTALL
    ),
    {"n": "\n", "t": "\t"},
    has_comments=False,
)
#: google/shlex, which the Docker CLI uses.
_STACK = _Syntax(re.compile(_QUOTED + r"""|(?P<text>[^'"\\])""", re.DOTALL), {}, has_comments=True)


def with_words(service: Table, as_compose: bool, report: Report) -> Table:
    """Return the service with its command and entrypoint as lists."""
    for key in ("command", "entrypoint"):
        if is_text(value := service.entries.get(key)):
            service = service.updated({key: _split(key, value, _COMPOSE if as_compose else _STACK, report)})
    entrypoint, command = service.entries.get("entrypoint"), service.entries.get("command")
    if not as_compose or not isinstance(entrypoint, Items) or entrypoint.items:
        return service
    if isinstance(command, Invalid) or (isinstance(command, Items) and command.items):
        # A swarm drops an empty list. The engine reads one empty word as no entrypoint (moby daemon/create.go).
        return service.updated({"entrypoint": Items([Scalar("", entrypoint.place)], entrypoint.place)})
    why = "in a swarm, an empty entrypoint also removes the image's command"
    return service.updated({"entrypoint": Invalid.at(entrypoint.place, why, "Add the command key.")})


def _split(key: str, value: Scalar, syntax: _Syntax, report: Report) -> Node:
    text, at = value.text, 0
    words: list[list[str]] = [[]]
    while at < len(text):
        if syntax.has_comments and text[at] == "#" and not words[-1]:
            at = text.find("\n", at) + 1 or len(text)
            continue
        found = syntax.token.match(text, at)
        if found is None:
            why = f"{key} has an unclosed quote, a final backslash or an unquoted parenthesis"
            return Invalid.at(value.place, why, "Write it as a list of words.")
        at, kind = found.end(), found.lastgroup or ""
        if kind == "end":
            report.warn(
                value.place,
                f"{key} ends at the first unquoted ; & | < or >, as with docker compose. To run the rest, use sh -c '…'",
            )
            if found[0] == ">" and re.fullmatch("[0-9]+", "".join(words[-1])):  # the 2 of 2>&1
                words.pop()
            break
        if kind == "space":
            words.append([])
        elif kind in ("double", "escaped"):
            words[-1].append(_ESCAPE.sub(lambda escape: syntax.escapes.get(escape[1], escape[1]), found[kind]))
        else:
            words[-1].append(found[kind])
    split = tuple("".join(parts) for parts in words if parts)
    if split and report.hides(text):
        report.hidden_commands.add(split)
    return Items([Scalar(word, value.place) for word in split], value.place)
