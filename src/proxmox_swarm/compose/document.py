"""Parse a Compose file into a tree with line numbers, and write it back for the Docker CLI.

What YAML leaves open is settled here, so that each version of the CLI reads the same: ``no`` and ``2024-01-02`` are text,
``<<`` is filled in, and a key that is there twice is refused. All other words go to the CLI as they are.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml

from proxmox_swarm.settings.yaml_file import Unreadable, parse_document, read_text

#: Words that some versions of the CLI take for true or false, and others for text.
WORDS = frozenset({"y", "yes", "n", "no", "on", "off"})
# Neither a date nor a line of hyphens; in quotes, a number would become text.
_PLAIN = re.compile(r"(?!\d{4}-|-+$)[\w+.~-]+", re.ASCII)
_SURROGATE = re.compile(r"[\ud800-\udfff]")
_TEXT = "tag:yaml.org,2002:str"
# These are line breaks to YAML, or not allowed, in the middle of a text.
_ESCAPED = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


@dataclass(frozen=True)
class Place:
    """A line of a file."""

    file: Path
    line: int


class Refused(Exception):
    """A file cannot be deployed: where, why, and what to write instead."""

    def __init__(self, place: Place, why: str, hint: str) -> None:
        super().__init__(why)
        self.place = place
        self.why = why
        self.hint = hint


#: Takes a fault: where, why, and what to write instead.
Refuse = Callable[[Place, str, str], None]


def refuse_now(place: Place, why: str, hint: str) -> None:
    """Raise a fault instead of collecting it."""
    raise Refused(place, why, hint)


@dataclass(frozen=True)
class Scalar:
    """A single value. ``plain`` has no quotes around it, so YAML may take it for a number."""

    text: str
    place: Place
    plain: bool = False


@dataclass(frozen=True)
class Items:
    """A list."""

    items: list[Node]
    place: Place


@dataclass(frozen=True)
class Table:
    """A mapping. Like every value under a key, it has the key's place."""

    entries: dict[str, Node]
    place: Place

    def table(self, key: str) -> Table:
        """The mapping under a key; an empty one where there is none."""
        found = self.entries.get(key)
        return found if isinstance(found, Table) else Table({}, self.place)


Node = Scalar | Items | Table


def text_of(file: Path) -> str:
    """The text of a file. Raises OSError and Refused."""
    try:
        return read_text(file)
    except Unreadable as error:
        raise Refused(Place(file, error.line), error.why, error.hint) from None


def read(file: Path, refuse: Refuse = refuse_now) -> Table:
    """The tree of a Compose file. ``refuse`` takes the faults of single keys. Raises OSError and Refused."""
    try:
        node = parse_document(text_of(file))
    except Unreadable as error:
        raise Refused(Place(file, error.line), error.why, error.hint) from None
    tree = _Reader(file, refuse).node(node, Place(file, 1)) if node is not None else None
    if not isinstance(tree, Table):
        raise Refused(Place(file, 1), "no mapping", "A Compose file has a key services: with a mapping under it.")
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
    """All single values in a tree, without keys."""
    if isinstance(node, Scalar):
        yield node
        return
    for below in node.items if isinstance(node, Items) else node.entries.values():
        yield from scalars(below)


def pattern(place: str) -> re.Pattern[str]:
    """Finds the places that :func:`map_scalars` names: ``services.*.ports.[].mode``, ``*`` for any key."""
    return re.compile(re.escape(place).replace(r"\*", "[^\0]+").replace(r"\.", "\0"))


def map_scalars(node: Node, change: Callable[[Scalar, str], Scalar], place: str = "") -> Node:
    """Apply ``change`` to each scalar of a tree. It receives the scalar's path, with a zero byte between keys."""
    if isinstance(node, Scalar):
        return change(node, place)
    if isinstance(node, Items):
        return Items([map_scalars(item, change, f"{place}\0[]") for item in node.items], node.place)
    below = f"{place}\0" if place else ""
    return Table({key: map_scalars(value, change, below + key) for key, value in node.entries.items()}, node.place)


def is_null(node: Node) -> bool:
    """Whether a key has no value."""
    return isinstance(node, Scalar) and node.plain and node.text in ("", "~", "null", "Null", "NULL")


def find(node: Node, path: str) -> Place | None:
    """The place of a path in the CLI's words, ``services.web.ports.0.target``; None where it is not in this tree."""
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
    """Converts PyYAML's nodes. Aliases share what is below their anchor."""

    def __init__(self, file: Path, refuse: Refuse) -> None:
        self._file = file
        self._refuse = refuse
        self._items: dict[yaml.Node, list[Node]] = {}
        self._tables: dict[yaml.Node, dict[str, Node]] = {}
        self._places: dict[int, Place] = {}

    def node(self, node: yaml.Node, place: Place) -> Node:
        if isinstance(node, yaml.ScalarNode):
            plain = node.tag != _TEXT if node.tag else node.style is None  # a tag as in !!str 0644
            return Scalar(self._text(node), place, plain)
        if isinstance(node, yaml.SequenceNode):
            if node not in self._items:
                self._items[node] = [self.node(item, self._place(item)) for item in node.value]
            return Items(self._items[node], place)
        if node not in self._tables:
            self._tables[node] = self._entries(node.value)
        return Table(self._tables[node], place)

    def _entries(self, pairs: Iterable[tuple[yaml.Node, yaml.Node]]) -> dict[str, Node]:
        found: dict[str, Node] = {}
        merged: list[Table] = []
        for key, value in pairs:
            place = self._place(key)
            if not isinstance(key, yaml.ScalarNode):
                self._refuse(place, "a key that is a list or a mapping", "Write a word before the colon.")
            elif key.value == "<<" and key.style is None:
                for below in value.value if isinstance(value, yaml.SequenceNode) else [value]:
                    if isinstance(table := self.node(below, place), Table):
                        merged.append(table)
                    else:
                        self._refuse(place, "<< takes a mapping, or a list of them", "Name an anchor: <<: *name")
            elif key.value in found:
                first = found[key.value].place.line
                self._refuse(place, f"the key {key.value} is there twice, first on line {first}", "Keep one of them.")
            else:
                found[self._text(key)] = self.node(value, place)
        return {key: value for table in reversed(merged) for key, value in table.entries.items()} | found

    def _text(self, node: yaml.ScalarNode) -> str:
        text: str = node.value
        if not text.isascii() and _SURROGATE.search(text):
            raise Refused(self._place(node), "an escape that is half of a character", "Write the character itself.")
        return text

    def _place(self, node: yaml.Node) -> Place:
        line = node.start_mark.line + 1
        if line not in self._places:
            self._places[line] = Place(self._file, line)
        return self._places[line]
