"""Set values in a stack file by editing its text, which preserves comments and layout."""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from proxmox_swarm.common import atomic
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.settings.stackfile import StackFile
from proxmox_swarm.settings.yaml_file import Loader, Unreadable, parse_document
from proxmox_swarm.settings.yaml_values import Document

Keys = tuple[str, ...]

_PLAIN = re.compile(r"(?!(?i:true|false|null|yes|no|on|off|y|n)\Z)[A-Za-z_][\w./-]*(:[A-Za-z][\w./-]*)*", re.ASCII)
#: The encoding for each byte-order mark. These codecs keep the mark as a character of the text.
_ENCODINGS = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}


class NotEditable(CommandError):
    """A value cannot be set without changing another value. The message contains the path, but never the value."""

    def __init__(self, path: Keys) -> None:
        self.path = path
        super().__init__(
            f"cannot set {'.'.join(path)} in the stack file without changing other values. "
            "Remove the anchors (&), aliases (*) and << from the mappings that contain it, and run this command again"
        )


def read(file: Path) -> str:
    """Return the text of a file, with its line endings and byte-order mark. Raises OSError and UnicodeError."""
    data = file.read_bytes()
    return data.decode(_ENCODINGS.get(data[:2], "utf-8"))


def write(file: Path, text: str) -> None:
    """Replace a file's text atomically, preserving its encoding, mode, owner and symbolic links. Raises OSError."""
    atomic.write(file, text.encode(_ENCODINGS.get(file.read_bytes()[:2], "utf-8")))


def require_own_sections(file: StackFile, paths: Iterable[Keys]) -> None:
    """Raise CommandError for a path whose section is set in ``Pulumi.yaml``, which the stack file would override entirely."""
    if shared := sorted({path[0] for path in paths} & (file.values.keys() - file.sections.keys())):
        raise CommandError(
            f"adding a key to {file.document.name} would override all of {', '.join(shared)} in Pulumi.yaml. "
            "Move those settings from Pulumi.yaml to a file that is listed in `include`"
        )


def with_setting(text: str, project: str, path: Keys, value: object) -> str:
    """Run :func:`with_value` for a setting such as ``("secrets", "token")``, with or without a prefix in the file."""
    section, *rest = path
    config = (_content(text) or {}).get("config") or {}
    spellings = (f"{project}:{section}", section, f"{project}:config:{section}")
    return with_value(text, ("config", next((key for key in spellings if key in config), spellings[0]), *rest), value)


def with_value(text: str, path: Keys, value: object) -> str:
    """Return valid YAML ``text`` with the value at ``path`` added or replaced. Raises NotEditable."""
    mark = "\ufeff" if text.startswith("\ufeff") else ""
    body = text.removeprefix(mark)
    newline = "\r\n" if "\r\n" in body else "\n"
    if body and not body.endswith("\n"):
        body += newline
    try:
        changed = _Text(body, newline).with_value(path, value)
        if _content(changed) == _replaced(_content(body), path, value):
            return mark + changed
    except (yaml.YAMLError, Unreadable):
        pass
    raise NotEditable(path[1:] if path[0] == "config" else path)


def flow(value: object) -> str:
    """Return a value as YAML on one line. A string is quoted unless every YAML parser reads it as a string."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{flow(key)}: {flow(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(flow, value)) + "]"
    if not isinstance(value, str):
        return json.dumps(value)
    if _PLAIN.fullmatch(value):
        return value
    if value.isprintable():
        return "'" + value.replace("'", "''") + "'"
    return yaml.safe_dump(value, default_style='"', width=float("inf")).strip()


def _content(text: str) -> Any:
    document = Document("", parse_document(text.removeprefix("\ufeff")))
    return document.value(document.root)


def _replaced(content: object, path: Sequence[str], value: object) -> object:
    if not path:
        return value
    old = content if isinstance(content, dict) else {}
    return {**old, path[0]: _replaced(old.get(path[0]), path[1:], value)}


@dataclass
class _Span:
    """The position of a value in the text. An alias has its own span, whereas it shares its anchor's YAML node."""

    start: int
    end: int
    column: int
    is_block_mapping: bool = False
    entries: dict[str, tuple[_Span, _Span]] = field(default_factory=dict)
    text: str = ""


def _span(event: Any, events: Iterator[Any]) -> _Span:
    span = _Span(event.start_mark.index, event.end_mark.index, event.start_mark.column)
    if not isinstance(event, yaml.CollectionStartEvent):
        span.text = getattr(event, "value", "")
        return span
    items = []
    while not isinstance(last := next(events), yaml.CollectionEndEvent):
        items.append(_span(last, events))
    end: Any = last.end_mark
    span.end = end.index if event.flow_style else items[-1].end
    if isinstance(event, yaml.MappingStartEvent):
        span.is_block_mapping = not event.flow_style
        span.entries = {key.text: (key, value) for key, value in zip(items[::2], items[1::2], strict=True)}
    return span


@dataclass(frozen=True)
class _Text:
    """An editor for YAML text that ends with a line break."""

    text: str
    newline: str

    def with_value(self, path: Keys, value: object) -> str:
        events = yaml.parse(self.text, Loader)
        first = next((event for event in events if isinstance(event, yaml.NodeEvent)), None)
        if first is None:
            return self.text + self._lines(path, value, 0)
        return self._set(_span(first, events), path, value)

    def _set(self, mapping: _Span, path: Keys, value: object) -> str:
        if path[0] not in mapping.entries:
            return self._append(mapping, path, value)
        (key, old), rest = mapping.entries[path[0]], path[1:]
        if rest and old.entries:
            return self._set(old, rest, value)
        # Remove the old value and the whitespace before it, but keep a comment after it.
        colon = self.text.index(":", key.end) + 1
        end = max(colon, len(self.text[: old.end].rstrip()))
        if rest and mapping.is_block_mapping:
            below = self._next_line(end)
            return (
                self.text[:colon] + self.text[end:below] + self._lines(rest, value, key.column + 2) + self.text[below:]
            )
        new = flow(_replaced(None, rest, value))
        comment = self.text[colon : self._next_line(colon)].rstrip() if old.is_block_mapping else ""
        return f"{self.text[:colon]} {new}{comment}{self.text[end:]}"

    def _append(self, mapping: _Span, path: Keys, value: object) -> str:
        if not mapping.entries:
            return self.text[: mapping.start] + flow(_replaced(None, path, value)) + self.text[mapping.end :]
        *_, (key, last) = mapping.entries.values()
        if not mapping.is_block_mapping:
            return f"{self.text[: last.end]}, {flow(_replaced(None, path, value))[1:-1]}{self.text[last.end :]}"
        # A block scalar ends after its line break. Comments that are indented further belong to the last entry.
        at = last.end if self.text[last.end - 1] == "\n" else self._next_line(last.end)
        while re.match(rf" {{{key.column + 1},}}#", self.text[at : self._next_line(at)]):
            at = self._next_line(at)
        return self.text[:at] + self._lines(path, value, key.column) + self.text[at:]

    def _lines(self, path: Keys, value: object, column: int) -> str:
        """Return one nested line for each key of the path, with the value on the last line."""
        lines = [f"{' ' * (column + 2 * depth)}{flow(key)}:" for depth, key in enumerate(path)]
        return f"{self.newline.join(lines)} {flow(value)}{self.newline}"

    def _next_line(self, index: int) -> int:
        return self.text.find("\n", index) + 1 or len(self.text)
