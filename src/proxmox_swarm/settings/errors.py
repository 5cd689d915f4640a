"""Errors in the settings. All problems are reported together, one per line, and secrets are never shown."""

from __future__ import annotations

import difflib
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass

Segment = str | int
Path = tuple[Segment, ...]
#: The placeholder for an encrypted value when the settings are read without Pulumi.
ENCRYPTED = "(encrypted)"
#: The placeholder for a variable whose value only `up` knows.
UNKNOWN_IN_PREVIEW = "unknown-in-preview"

_PLAIN_KEY = re.compile(r"[A-Za-z0-9_-]+")
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_.:/-]+")
_API_TOKEN = re.compile(r"\S@[^\s@!]+![^\s@=]+=")
# A password may contain any character, and the scheme may be missing.
_USERINFO = re.compile(r"(?P<scheme>://).+@|(?<!\S)[^\s:/]+:(?!//)\S+@")
_PRIVATE_WORD = r"passw|passphrase|pass\b|pwd|secret|token|credential|api.?key"
_PRIVATE_KEY = re.compile(rf"{_PRIVATE_WORD}|^(env|environment|registries)$", re.IGNORECASE)
_ASSIGNED = re.compile(rf"(?P<name>({_PRIVATE_WORD})\w*(=|: ?)).+", re.IGNORECASE | re.DOTALL)
# The second marker is the start of the base64 body of an OpenSSH private key.
_SECRET_MARKS = ("PRIVATE KEY", "b3BlbnNzaC1rZXktdjE", "SWMTKN-", "SWMKEY-")
_MAX_SHOWN = 72
#: Longer texts are not shown, because searching them for passwords would take too long.
_MAX_SEARCHED = 2000


@dataclass(frozen=True)
class Problem:
    """An invalid setting: its path, its value (safe to print), the reason, the accepted values and a hint."""

    path: Path
    value: str | None
    why: str
    accepted: str
    hint: str = ""
    #: The file and line of the setting, if known.
    file: str = ""
    line_number: int = 0

    def line(self, project: str) -> str:
        """Return the problem as one line with its location, reason and fix."""
        place = f"{self.file}, line {self.line_number}" if self.line_number else self.file
        assignment = "" if self.value is None or is_private(self.path) else f" = {self.value}"
        key = f"{render(self.path, project)}{assignment}" if self.path else ""
        accepted = f" Accepted: {sentence(self.accepted)}" if self.accepted else ""
        hint = f" {sentence(self.hint)}" if self.hint else ""
        if self.value and is_private(self.path):
            hint = hint.replace(f'"{self.value}"', '"…"')
        return ": ".join(filter(None, (place, key, f"{sentence(self.why)}{accepted}{hint}")))


class SettingsError(Exception):
    """The stack's settings are invalid. ``problems`` has every problem, and the message starts with the first."""

    def __init__(self, problems: Iterable[Problem], *, project: str, stack: str) -> None:
        self.problems = tuple(dict.fromkeys(problems))
        self.project = project
        self.stack = stack
        super().__init__(self._text())

    def __reduce__(self) -> tuple[object, ...]:
        return _rebuild, (self.problems, self.project, self.stack)

    def _text(self) -> str:
        lines = [problem.line(self.project) for problem in self.problems]
        if len(lines) == 1:
            return lines[0]
        rest = "\n".join(f"  {number}. {line}" for number, line in enumerate(lines[1:], start=2))
        return f"{lines[0]} (1 of {len(lines)} problems in the settings of stack {self.stack})\n{rest}"


class FileError(SettingsError, ValueError):
    """A stack file is not valid YAML, or contains something that Pulumi would ignore or misread."""


def _rebuild(problems: tuple[Problem, ...], project: str, stack: str) -> SettingsError:
    return SettingsError(problems, project=project, stack=stack)


def render(path: Path, project: str = "") -> str:
    """Format a path as ``pulumi config set --path`` takes it: ``swarm:nodes.docker-app-1.labels["portainer.data"]``."""
    text = ""
    for index, segment in enumerate(path):
        if isinstance(segment, int):
            text += f"[{segment}]"
        elif _may_contain_secret(segment, path[:index]):
            text += f"[{key_name(segment)}]"
        elif _PLAIN_KEY.fullmatch(segment):
            text += f".{segment}" if text else segment
        else:
            text += f"[{_on_one_line(segment)}]"
    return f"{project}:{text}" if project else text


def is_placeholder(text: str) -> bool:
    """Return whether the text contains a placeholder for a value that this run does not know."""
    return ENCRYPTED in text or UNKNOWN_IN_PREVIEW in text


def is_private(path: Path) -> bool:
    """Return whether the value at ``path`` may be a password, which messages must not show."""
    return any(isinstance(segment, str) and _PRIVATE_KEY.search(segment) for segment in path)


def key_name(key: str) -> str:
    """Format a key for a message, cut after a colon, equals sign or space: YAML reads ``{password:abc}`` as one key."""
    found = re.match(r"[^:=\s]*[:=\s](?=.)", key, re.DOTALL)
    return show(f"{found[0]}…") if found else named(key)


def _may_contain_secret(key: str, parent: Path) -> bool:
    if parent == ("registries",) and re.fullmatch(r"(https?://)?[\w.-]+(:\d+)?(/[\w./-]*)?", key):
        return False
    return bool(re.search(r"[:=\s].", key)) and (is_private((*parent, key)) or "@" in key)


def show(value: object) -> str:
    """Format a value for a message: as JSON on one line, shortened, and with secrets hidden."""
    text = _on_one_line(_hide(value))
    return text if len(text) <= _MAX_SHOWN else f"{text[:_MAX_SHOWN]}…"


def did_you_mean(word: str, known: Iterable[str], cutoff: float = 0.6) -> str:
    """Return a hint that names the closest ``known`` word, or "" if none is close."""
    by_fold = {name.casefold(): name for name in known}
    close = difflib.get_close_matches(word[:_MAX_SHOWN].casefold(), by_fold, n=1, cutoff=cutoff)
    return f"Did you mean {named(by_fold[close[0]])}?" if close else ""


def listed(names: Iterable[str]) -> str:
    """Join names with commas for a message, in the given order. Return "none" if there are no names."""
    return ", ".join(map(named, names)) or "none"


def named(text: str) -> str:
    """Format a name for a message. A name with unusual characters is quoted and escaped."""
    return text if _PLAIN_NAME.fullmatch(text) else show(text)


def _on_one_line(value: object) -> str:
    """Return a value as JSON, with non-printable characters escaped."""
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if text.isprintable() else json.dumps(value, default=str)


def sentence(text: str) -> str:
    """Return the text with a final period, unless it already ends with a period, question mark or exclamation mark."""
    return text if text.endswith((".", "?", "!")) else f"{text}."


def contains_secret(text: str) -> bool:
    """Return whether the text appears to contain a private key, an API token, a join token or an unlock key."""
    return any(mark in text for mark in _SECRET_MARKS) or _API_TOKEN.search(text) is not None


def _hide(value: object, depth: int = 0) -> object:
    if isinstance(value, str):
        if contains_secret(value):
            return "(a secret, not shown)"
        if len(value) > _MAX_SEARCHED:
            return f"({len(value)} characters)"
        return _ASSIGNED.sub(r"\g<name>(hidden)", _USERINFO.sub(r"\g<scheme>(hidden)@", value))
    if depth > 4:
        return "…"
    if isinstance(value, dict):
        return {
            str(_hide(str(key))): "(hidden)" if is_private((str(key),)) else _hide(item, depth + 1)
            for key, item in value.items()
        }
    if isinstance(value, (list, tuple)):
        return [_hide(item, depth + 1) for item in value]
    return value
