"""Find every error that the Docker CLI reports for a stack's files, with its line.

The CLI stops at the first fault, and often does not say where it is. So the files are split into parts, the part with the
fault is found by bisection and left out, and the CLI runs again on the rest.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from proxmox_swarm.compose import document, unsupported_keys
from proxmox_swarm.compose.document import Items, Node, Place, Scalar, Table, scalars
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.compose.stack_deploy import Outcome

#: Bounds the search: runs of the CLI, and parts in all runs together.
MAX_RUNS = 120
MAX_PARTS = 50_000
#: Stands in for an image that is missing or left out.
NO_IMAGE = "none"

_KINDS = ("networks", "volumes", "secrets", "configs")
# How the CLI's schema names a place in a file.
_PATH = re.compile(r"(?P<path>\S+) (?:Additional property (?P<key>\S+) is not allowed|must be |Does not match )")


@dataclass(frozen=True, eq=False)
class _Part:
    """What can be left out by itself: a declaration, a key of a service or of its ``deploy``, or an entry of a list."""

    file: int
    path: tuple[str, ...]
    node: Node
    listed: bool = False

    @property
    def service(self) -> str | None:
        return self.path[1] if self.path[0] == "services" and len(self.path) > 1 else None


def search(
    documents: Sequence[Table], run: Callable[[Sequence[Table]], Outcome], report: Report
) -> tuple[Outcome, set[str]]:
    """The CLI's result for the files without their errors, and the services with an error in ``deploy`` or ``ports``.

    The faults go to the report. Raises Stop if the search takes too long.
    """
    outcome = None if report.rejected else run(documents)
    if outcome and not outcome.error:
        return outcome, set()
    return _Search(documents, run, report).all(outcome)


class _Search:
    def __init__(self, documents: Sequence[Table], run: Callable[[Sequence[Table]], Outcome], report: Report) -> None:
        self._place = documents[0].place
        self._run = run
        self._report = report
        every = [part for file, tree in enumerate(documents) for part in _parts(file, (), tree)]
        # Declarations come first, so that the parts up to any point make sense without the rest.
        self._kept: list[_Part] = []
        self._dropped: list[_Part] = []
        for part in sorted(every, key=lambda part: part.service is not None):
            (self._kept if report.rejected.isdisjoint(scalars(part.node)) else self._dropped).append(part)
        self._runs = max(2, min(MAX_RUNS, MAX_PARTS // max(1, len(every))))
        #: So many parts at the start are known to be good.
        self._good = 0

    def all(self, outcome: Outcome | None) -> tuple[Outcome, set[str]]:
        outcome = outcome or self._try(self._kept, "")
        while outcome.error:
            if not self._kept:
                raise self._giving_up(outcome.error)
            index, error = self._named(outcome.error) or self._bisect(outcome.error)
            part = self._kept.pop(index)
            self._good -= index < self._good
            self._dropped.append(part)
            self._refuse(_place_in(part, error), error)
            outcome = self._try(self._kept, "")
        placing = ((), ("deploy",), ("ports",))
        return outcome, {part.service for part in self._dropped if part.service and part.path[2:3] in placing}

    def _named(self, error: str) -> tuple[int, str] | None:
        """The part that the error names, unless several files have it."""
        path = _path_in(error)
        found = [i for i, part in enumerate(self._kept) if f"{path}.".startswith(".".join((*part.path, "")))]
        return (found[0], error) if len(found) == 1 and not self._kept[found[0]].listed else None

    def _bisect(self, error: str) -> tuple[int, str]:
        """The first part with a fault, and the CLI's error for it."""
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
            raise self._giving_up(pending)
        self._runs -= 1
        return self._run([self._stand_ins(parts), *_assembled(parts, self._place)])

    def _stand_ins(self, parts: Sequence[_Part]) -> Table:
        """A file to put under the parts, with what they need and may lack: images, and declarations that were left out."""
        image, true = Scalar(NO_IMAGE, self._place), Scalar("true", self._place, plain=True)
        services = dict.fromkeys(part.service for part in parts if part.service and len(part.path) > 2)
        needed = [_Part(0, ("services", name, "image"), image) for name in services if _is_name(name)]
        needed += [
            _Part(0, (*part.path, "external"), true)
            for part in self._dropped
            if part.path[0] in _KINDS and len(part.path) == 2 and _is_name(part.path[1])
        ]
        return next(iter(_assembled(needed, self._place)), Table({}, self._place))

    def _giving_up(self, error: str) -> Stop:
        if error:
            self._refuse(self._place, error)
        self._report.incomplete = True
        return Stop()

    def _refuse(self, place: Place, error: str) -> None:
        key = found["key"] if (found := _PATH.match(error)) else None
        self._report.refuse(place, error, unsupported_keys.hint(key) if key else "Fix the file and run again.")


def _parts(file: int, path: tuple[str, ...], node: Node) -> Iterator[_Part]:
    match path, node:
        case ("services", name), _ if not _is_name(name):
            yield _Part(file, path, node)
        case (
            ()
            | ("services" | "networks" | "volumes" | "secrets" | "configs",)
            | ("services", _)
            | ("services", _, "deploy", *_),
            Table(entries=entries),
        ) if entries:
            for key, value in entries.items():
                yield from _parts(file, (*path, key), value)
        case ("services", _, "ports" | "volumes" | "secrets" | "configs" | "networks" | "env_file"), Items(items=items):
            yield from (_Part(file, path, item, listed=True) for item in items)
        case (_, *_), _:
            if path[0] != "services" or len(path) != 2 or not isinstance(node, Table):
                yield _Part(file, path, node)


def _assembled(parts: Sequence[_Part], place: Place) -> list[Table]:
    files: dict[int, Table] = {}
    for part in parts:
        table = files.setdefault(part.file, Table({}, place))
        for key in part.path[:-1]:
            table.entries[key] = table.table(key)
            table = table.table(key)
        if part.listed and isinstance(there := table.entries.setdefault(part.path[-1], Items([], place)), Items):
            there.items.append(part.node)
        else:
            table.entries[part.path[-1]] = part.node
    return [files[number] for number in sorted(files)]


def _is_name(name: str) -> bool:
    return re.fullmatch(r"[a-zA-Z0-9._-]+", name) is not None


def _path_in(error: str) -> str:
    found = _PATH.match(error)
    return ".".join(filter(None, (found["path"], found["key"]))).removeprefix("(root).") if found else ""


def _place_in(part: _Part, error: str) -> Place:
    """The line inside of a part, if the error names one."""
    below = _path_in(error).removeprefix(".".join((*part.path, "")))
    return document.find(part.node, below.partition(".")[2] if part.listed else below) or part.node.place
