"""Parse a Compose file into a tree with line numbers, and write it back for the Docker CLI.

This module resolves YAML's ambiguities, so that every version of the CLI reads the same values: ``no`` and ``2024-01-02``
are strings, ``<<`` merge keys are expanded, and duplicate keys are rejected. All other values reach the CLI unchanged.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple, TypeGuard

import yaml

from proxmox_swarm.settings.yaml_file import Unreadable, parse_document, read_text

#: Words that some versions of the CLI parse as booleans, and others as strings.
WORDS = frozenset({"y", "yes", "n", "no", "on", "off"})
TRUE_WORDS = frozenset({"true", "y", "yes", "on"})
#: The top-level keys that declare what services use.
OBJECT_KINDS = ("networks", "volumes", "secrets", "configs")
# Values that are written without quotes, so that numbers stay numbers. Dates and runs of hyphens are excluded.
_PLAIN = re.compile(r"(?!\d{4}-|-+$)[\w+.~-]+", re.ASCII)
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_TEXT = "tag:yaml.org,2002:str"
_RESET, _OVERRIDE = "!reset", "!override"
# Characters that YAML treats as line breaks or does not allow inside a string.
_ESCAPED = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


@dataclass(frozen=True)
class Place:
    """A location: a file and a line number."""

    file: Path
    line: int

    def __str__(self) -> str:
        return f"{self.file}, line {self.line}"


class Refused(Exception):
    """An error in a Compose or env file, with its location, its reason and a hint on how to fix it."""

    def __init__(self, place: Place, why: str, hint: str) -> None:
        super().__init__(why)
        self.place = place
        self.why = why
        self.hint = hint


#: A callback that receives an error's location, reason and hint.
Refuse = Callable[[Place, str, str], None]


def refuse_now(place: Place, why: str, hint: str) -> None:
    """Raise an error immediately instead of collecting it."""
    raise Refused(place, why, hint)


@dataclass(frozen=True)
class Scalar:
    """A YAML scalar. ``plain`` is true if it is unquoted, so YAML may parse it as a number, a boolean or null."""

    text: str
    place: Place
    plain: bool = False


class Problem(NamedTuple):
    """The reason why a value is invalid, and its fix. A missing ``variable`` is reported only at its first use."""

    why: str
    hint: str
    variable: str = ""


@dataclass(frozen=True)
class Invalid(Scalar):
    """A value that cannot be resolved. It is an error only if it is deployed: a later file or a profile may remove it."""

    problems: tuple[Problem, ...] = ()

    @staticmethod
    def at(place: Place, why: str, hint: str) -> Invalid:
        """Return a value that stands for one error."""
        return Invalid("?", place, problems=(Problem(why, hint),))


@dataclass(frozen=True)
class Items:
    """A YAML list."""

    items: list[Node]
    place: Place


@dataclass(frozen=True)
class Table:
    """A YAML mapping. Like every value under a key, its location is the line of that key."""

    entries: dict[str, Node]
    place: Place
    #: The keys with the tag ``!override`` or ``!reset``, which discard an earlier file's value. The latter have no entry.
    replaced: Mapping[str, Place] = field(default_factory=dict)

    @staticmethod
    def of(place: Place, **texts: str) -> Table:
        """Return a mapping of strings."""
        return Table({key: Scalar(text, place) for key, text in texts.items()}, place)

    def table(self, key: str) -> Table:
        """Return the mapping under a key, or an empty mapping if the key is missing or has another type."""
        found = self.entries.get(key)
        return found if isinstance(found, Table) else Table({}, self.place)

    def tables(self, key: str) -> list[tuple[str, Table]]:
        """Return the named mappings under a key, such as the services of a file."""
        return [(name, child) for name, child in self.table(key).entries.items() if isinstance(child, Table)]

    def text(self, key: str) -> str:
        """Return the string under a key, or "" if there is none."""
        return found.text if is_text(found := self.entries.get(key)) else ""

    def flag(self, key: str, *, default: bool = False) -> bool:
        """Return the boolean under a key, or the default if there is none."""
        word = self.text(key).lower()
        return word in TRUE_WORDS if word in {"true", "false", *WORDS} else default

    def updated(self, entries: Mapping[str, Node]) -> Table:
        """Return a copy with these entries added or replaced."""
        return replace(self, entries={**self.entries, **entries})

    def without(self, *keys: str) -> Table:
        """Return the mapping without these keys."""
        removed = self.entries.keys() & keys
        return replace(self, entries={k: v for k, v in self.entries.items() if k not in removed}) if removed else self

    def with_tables(self, key: str, entries: Mapping[str, Node]) -> Table:
        """Return a copy with entries added or replaced in the mapping under a key."""
        return self.updated({key: self.table(key).updated(entries)}) if entries else self

    def map_tables(self, key: str, change: Callable[[Table], Table]) -> Table:
        """Return a copy in which each of the :meth:`tables` under a key is changed."""
        return self.with_tables(key, {name: change(child) for name, child in self.tables(key)})

    def with_default(self, path: tuple[str, ...], value: Node) -> Table:
        """Return a copy that has a value at a path, unless one is already there."""
        return self._changed_at(path, value.place, lambda old: old or value)

    def with_item(self, path: tuple[str, ...], item: Node) -> Table:
        """Return a copy with an entry appended to the list at a path."""
        return self._changed_at(path, item.place, lambda old: Items([*listed(old), item], (old or item).place))

    def _changed_at(self, path: tuple[str, ...], place: Place, change: Callable[[Node | None], Node]) -> Table:
        child = self.entries.get(path[0])
        if len(path) == 1:
            return self.updated({path[0]: change(child)})
        child = Table({}, place) if child is None or is_null(child) else child
        # The CLI reports a value of another type.
        return self.updated({path[0]: child._changed_at(path[1:], place, change)}) if isinstance(child, Table) else self


Node = Scalar | Items | Table


def text_of(file: Path) -> str:
    """Return the text of a file. Raises OSError and Refused."""
    try:
        return read_text(file)
    except Unreadable as error:
        raise Refused(Place(file, error.line), error.why, error.hint) from None


def read(file: Path, refuse: Refuse = refuse_now, may_be_empty: bool = False) -> Table:
    """Parse a Compose file into a tree. ``refuse`` receives errors in individual keys. Raises OSError and Refused."""
    try:
        node = parse_document(text_of(file))
    except Unreadable as error:
        raise Refused(Place(file, error.line), error.why, error.hint) from None
    if node is None and may_be_empty:
        return Table({}, Place(file, 1))
    tree = _Reader(file, refuse).node(node, Place(file, 1)) if node is not None else None
    if not isinstance(tree, Table):
        raise Refused(
            Place(file, 1), "the file is not a YAML mapping", "A Compose file needs a top-level services: key."
        )
    return tree


def write(node: Node) -> str:
    """Serialize the tree as JSON, which is valid YAML."""
    if isinstance(node, Table):
        return "{" + ",\n".join(f"{_quoted(key)}: {write(value)}" for key, value in node.entries.items()) + "}"
    if isinstance(node, Items):
        return "[" + ", ".join(map(write, node.items)) + "]"
    if node.plain and not node.text:
        return "null"
    if node.plain and _PLAIN.fullmatch(node.text) and node.text.lower() not in WORDS:
        return node.text
    return _quoted(node.text)


def scalars(node: Node) -> Iterator[Scalar]:
    """Yield all scalar values in a tree. Keys are not included."""
    if isinstance(node, Scalar):
        yield node
        return
    for child in node.items if isinstance(node, Items) else node.entries.values():
        yield from scalars(child)


def pattern(place: str) -> re.Pattern[str]:
    """Compile a pattern for the paths of :func:`map_scalars`, such as ``services.*.ports.[].mode``. ``*`` is any key."""
    return re.compile(re.escape(place).replace(r"\*", "[^\0]+").replace(r"\.", "\0"))


def map_scalars(node: Node, change: Callable[[Scalar, str], Scalar], place: str = "") -> Node:
    """Apply ``change`` to each scalar of a tree. It also receives the scalar's path, with a NUL byte between keys."""
    if isinstance(node, Scalar):
        return change(node, place)
    if isinstance(node, Items):
        return Items([map_scalars(item, change, f"{place}\0[]") for item in node.items], node.place)
    child = f"{place}\0" if place else ""
    return Table({key: map_scalars(value, change, child + key) for key, value in node.entries.items()}, node.place)


def is_text(node: Node | None) -> TypeGuard[Scalar]:
    """Return whether a node is a valid scalar other than null."""
    return isinstance(node, Scalar) and not isinstance(node, Invalid) and not is_null(node)


def listed(node: Node | None) -> list[Node]:
    """Return the entries of a key that takes one value or a list."""
    return node.items if isinstance(node, Items) else [] if node is None or is_null(node) else [node]


def content(node: Node) -> Hashable:
    """Return a tree's value for comparisons, without its locations."""
    if isinstance(node, Table):
        return frozenset((key, content(value)) for key, value in node.entries.items())
    if isinstance(node, Items):
        return tuple(map(content, node.items))
    return node.text if is_text(node) else None if is_null(node) else Invalid


def is_null(node: Node | None) -> bool:
    """Return whether a node is YAML's null, as for a key without a value."""
    return isinstance(node, Scalar) and node.plain and node.text in ("", "~", "null", "Null", "NULL")


def find(node: Node, path: str) -> Place | None:
    """Return the location of a path in the CLI's notation (``services.web.ports.0.target``), or None if it is missing."""
    if not path:
        return node.place
    if isinstance(node, Table):
        for key, value in node.entries.items():
            if path == key or path.startswith(f"{key}."):
                return find(value, path[len(key) + 1 :])
    if isinstance(node, Items):
        number, _, rest = path.partition(".")
        if number.isdecimal() and len(number) < 10 and int(number) < len(node.items):
            return find(node.items[int(number)], rest)
    return None


def _quoted(text: str) -> str:
    return _ESCAPED.sub(lambda found: f"\\u{ord(found[0]):04x}", json.dumps(text, ensure_ascii=False))


class _Reader:
    """The converter from PyYAML's nodes to a tree. Aliases share the child nodes of their anchor."""

    def __init__(self, file: Path, refuse: Refuse) -> None:
        self._file = file
        self._refuse = refuse
        self._items: dict[yaml.Node, list[Node]] = {}
        self._tables: dict[yaml.Node, tuple[dict[str, Node], dict[str, Place]]] = {}
        self._places: dict[int, Place] = {}

    def node(self, node: yaml.Node, place: Place) -> Node:
        if isinstance(node, yaml.ScalarNode):
            plain = node.tag not in (_TEXT, _OVERRIDE) if node.tag else node.style is None  # a tag as in !!str 0644
            return Scalar(self._text(node), place, plain)
        if isinstance(node, yaml.SequenceNode):
            if node not in self._items:
                self._items[node] = [self.node(item, self._place(item)) for item in node.value if item.tag != _RESET]
            return Items(self._items[node], place)
        if node not in self._tables:
            self._tables[node] = self._entries(node.value)
        entries, replaced = self._tables[node]
        return Table(entries, place, replaced)

    def _entries(self, pairs: Iterable[tuple[yaml.Node, yaml.Node]]) -> tuple[dict[str, Node], dict[str, Place]]:
        replaced: dict[str, Place] = {}
        found: dict[str, Node] = {}
        merged: list[Table] = []
        for key, value in pairs:
            place = self._place(key)
            if not isinstance(key, yaml.ScalarNode):
                self._refuse(place, "a key must not be a list or a mapping", "Use a plain name before the colon.")
            elif key.value == "<<" and key.style is None:
                for child in value.value if isinstance(value, yaml.SequenceNode) else [value]:
                    if isinstance(table := self.node(child, place), Table):
                        merged.append(table)
                        replaced |= table.replaced
                    else:
                        self._refuse(
                            place, "<< requires a mapping or a list of mappings", "Refer to an anchor: <<: *name"
                        )
            elif key.value in found:
                first = found[key.value].place.line
                self._refuse(place, f"duplicate key {key.value}, first defined on line {first}", "Remove one of them.")
            else:
                if value.tag in (_RESET, _OVERRIDE):
                    replaced[key.value] = place
                if value.tag != _RESET:
                    found[self._text(key)] = self.node(value, place)
        return {key: value for table in reversed(merged) for key, value in table.entries.items()} | found, replaced

    def _text(self, node: yaml.ScalarNode) -> str:
        text: str = node.value
        if not text.isascii() and _SURROGATE.search(text):
            raise Refused(
                self._place(node), "an escape sequence is a Unicode surrogate", "Write the character without an escape."
            )
        return text

    def _place(self, node: yaml.Node) -> Place:
        line = node.start_mark.line + 1
        if line not in self._places:
            self._places[line] = Place(self._file, line)
        return self._places[line]
