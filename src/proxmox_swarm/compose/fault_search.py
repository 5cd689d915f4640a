"""Find every error that the Docker CLI reports for a stack's files, with its line.

The CLI stops at the first error, and often does not report its location. This module therefore splits the file into parts,
finds the invalid part by bisection, removes it, and runs the CLI again on the rest.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from proxmox_swarm.compose import document, unsupported_keys
from proxmox_swarm.compose.document import OBJECT_KINDS, Items, Node, Place, Scalar, Table, scalars
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.compose.stack_deploy import Outcome

#: The limits of the search: the number of CLI runs, and the number of parts in all runs together.
MAX_RUNS = 120
MAX_PARTS = 50_000
#: The placeholder for an image that is missing or was removed during the search.
NO_IMAGE = "none"

# The format in which the CLI's schema errors name a path in a file.
_PATH = re.compile(r"(?P<path>\S+) (?:Additional property (?P<key>\S+) is not allowed|must be |Does not match )")


@dataclass(frozen=True, eq=False)
class _Part:
    """A piece of a file that can be removed on its own: a top-level object, a service or deploy key, or a list entry."""

    path: tuple[str, ...]
    node: Node
    listed: bool = False

    @property
    def service(self) -> str | None:
        return self.path[1] if self.path[0] == "services" and len(self.path) > 1 else None


def search(tree: Table, run: Callable[[Table], Outcome], report: Report) -> tuple[Outcome, set[str]]:
    """Run the CLI without the invalid parts. Return its result, and the services with an error in ``deploy`` or ``ports``.

    The errors are added to the report. Raises Stop if the search exceeds its limits.
    """
    outcome = None if report.rejected else run(tree)
    if outcome and not outcome.error:
        return outcome, set()
    return _Search(tree, run, report).all(outcome)


class _Search:
    def __init__(self, tree: Table, run: Callable[[Table], Outcome], report: Report) -> None:
        self._place = tree.place
        self._run = run
        self._report = report
        all_parts = list(_parts((), tree))
        # Top-level objects come first, so that every prefix of the list is valid without the remaining parts.
        self._kept: list[_Part] = []
        self._dropped: list[_Part] = []
        for part in sorted(all_parts, key=lambda part: part.service is not None):
            (self._kept if report.rejected.isdisjoint(scalars(part.node)) else self._dropped).append(part)
        self._runs = max(2, min(MAX_RUNS, MAX_PARTS // max(1, len(all_parts))))
        #: The number of leading parts that are known to be valid.
        self._good = 0

    def all(self, outcome: Outcome | None) -> tuple[Outcome, set[str]]:
        outcome = outcome or self._try(self._kept, "")
        while outcome.error:
            if not self._kept:
                raise self._give_up(outcome.error)
            index, error = self._find_named_part(outcome.error) or self._bisect(outcome.error)
            part = self._kept.pop(index)
            self._good -= index < self._good
            self._dropped.append(part)
            self._refuse(_place_in(part, error), error)
            outcome = self._try(self._kept, "")
        scheduling_keys = ((), ("deploy",), ("ports",))
        return outcome, {part.service for part in self._dropped if part.service and part.path[2:3] in scheduling_keys}

    def _find_named_part(self, error: str) -> tuple[int, str] | None:
        """Return the index of the part that the error names, with the error. Return None if the part is ambiguous."""
        path = _path_in(error)
        found = [i for i, part in enumerate(self._kept) if f"{path}.".startswith(".".join((*part.path, "")))]
        return (found[0], error) if len(found) == 1 and not self._kept[found[0]].listed else None

    def _bisect(self, error: str) -> tuple[int, str]:
        """Return the index of the first invalid part, and the CLI's error for it."""
        bad = len(self._kept)
        while bad - self._good > 1:
            middle = (self._good + bad) // 2
            if failed := self._try(self._kept[:middle], error).error:
                bad, error = middle, failed
            else:
                self._good = middle
        return bad - 1, error

    def _try(self, parts: Sequence[_Part], pending: str) -> Outcome:
        if not self._runs:
            raise self._give_up(pending)
        self._runs -= 1
        return self._run(_assembled([*self._placeholders(parts), *parts], self._place))

    def _placeholders(self, parts: Sequence[_Part]) -> list[_Part]:
        """Return the placeholders that the parts may need: images, and removed top-level objects."""
        image, true = Scalar(NO_IMAGE, self._place), Scalar("true", self._place, plain=True)
        services = dict.fromkeys(part.service for part in parts if part.service and len(part.path) > 2)
        needed = [_Part(("services", name, "image"), image) for name in services if _is_name(name)]
        needed += [
            _Part((*part.path, "external"), true)
            for part in self._dropped
            if part.path[0] in OBJECT_KINDS and len(part.path) == 2 and _is_name(part.path[1])
        ]
        return needed

    def _give_up(self, error: str) -> Stop:
        if error:
            self._refuse(self._place, error)
        self._report.incomplete = True
        return Stop()

    def _refuse(self, place: Place, error: str) -> None:
        key = found["key"] if (found := _PATH.match(error)) else None
        self._report.refuse(place, error, unsupported_keys.hint(key) if key else "Fix the file and run again.")


def _parts(path: tuple[str, ...], node: Node) -> Iterator[_Part]:
    match path, node:
        case ("services", name), _ if not _is_name(name):
            yield _Part(path, node)
        case (
            ()
            | ("services" | "networks" | "volumes" | "secrets" | "configs",)
            | ("services", _)
            | ("services", _, "networks")
            | ("services", _, "deploy", *_),
            Table(entries=entries),
        ) if entries:
            for key, value in entries.items():
                yield from _parts((*path, key), value)
        case ("services", _, "ports" | "volumes" | "secrets" | "configs" | "networks" | "env_file"), Items(items=items):
            yield from (_Part(path, item, listed=True) for item in items)
        case (_, *_), _:
            if path[0] != "services" or len(path) != 2 or not isinstance(node, Table):
                yield _Part(path, node)


def _assembled(parts: Sequence[_Part], place: Place) -> Table:
    tree = Table({}, place)
    for part in parts:
        table = tree
        for key in part.path[:-1]:
            table.entries[key] = table.table(key)
            table = table.table(key)
        if part.listed and isinstance(entries := table.entries.setdefault(part.path[-1], Items([], place)), Items):
            entries.items.append(part.node)
        else:
            table.entries[part.path[-1]] = part.node
    return tree


def _is_name(name: str) -> bool:
    return re.fullmatch(r"[a-zA-Z0-9._-]+", name) is not None


def _path_in(error: str) -> str:
    found = _PATH.match(error)
    return ".".join(filter(None, (found["path"], found["key"]))).removeprefix("(root).") if found else ""


def _place_in(part: _Part, error: str) -> Place:
    """Return the location inside a part that the error names, or else the location of the part."""
    subpath = _path_in(error).removeprefix(".".join((*part.path, "")))
    return document.find(part.node, subpath.partition(".")[2] if part.listed else subpath) or part.node.place
