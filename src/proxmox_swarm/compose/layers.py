"""Resolve ``include`` and ``extends`` into a list of files that the Docker CLI merges.

So one set of rules holds for them and for several ``--compose-file``.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.compose import document
from proxmox_swarm.compose.document import Items, Node, Place, Refused, Scalar, Table, map_scalars, pattern
from proxmox_swarm.compose.fault_search import NO_IMAGE
from proxmox_swarm.compose.limits import MAX_CHAIN, Budget
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.settings.errors import did_you_mean
from proxmox_swarm.settings.yaml_file import MAX_BYTES

_RELATIVE_DEFAULT = re.compile(r"\$\{\w+:?-\.")
_MOUNT = re.compile("|".join(pattern(f"services.*.volumes.[]{key}").pattern for key in ("", ".source")))
_FILES = (
    "services.*.env_file",
    "services.*.env_file.[]",
    "services.*.env_file.[].path",
    "secrets.*.file",
    "configs.*.file",
)
_FILE = re.compile("|".join(pattern(place).pattern for place in _FILES))
_PLAIN_PATH = "Write a path, relative to this file."


def read(files: Sequence[Path], report: Report, budget: Budget) -> list[Table]:
    """The files of a stack, each after those that it builds on. Raises Stop if one cannot be read.

    Relative paths begin at the folder of the first, as by the CLI's rule; in what is included, at the included file's.
    """
    reader = _Reader(files[0].parent, report, budget)
    for file in files:
        reader.add(file, files[0].parent, Place(file, 1))
    if None in reader.trees.values():
        raise Stop  # all that the file declares would be reported as missing
    return reader.layers


class _Reader:
    def __init__(self, base: Path, report: Report, budget: Budget) -> None:
        self.layers: list[Table] = []
        #: By file and the folder that its paths begin at; None for a file that cannot be read.
        self.trees: dict[tuple[Path, Path], Table | None] = {}
        self._base = base
        self._report = report
        self._budget = budget
        self._included: set[Path] = set()
        self._open: list[Path] = []

    def add(self, file: Path, folder: Path, named_at: Place) -> None:
        """Add all that a file includes, then what its services extend, then the file. Its paths begin at ``folder``."""
        again = (file, folder) in self.trees
        tree = self._tree(file, folder, named_at)
        if tree is None:
            return
        if again:
            self._budget.file(named_at, 0)
            self._budget.tree(named_at, tree)
        self._budget.services(tree.table("services"))
        self._open.append(file)
        include = tree.entries.get("include")
        for entry in include.items if isinstance(include, Items) else [include] if include else []:
            with self._report.collecting():
                self._include(entry, folder)
        self._open.pop()
        services = dict(tree.table("services").entries)
        below: dict[int, dict[str, Node]] = {}
        for name, service in services.items():
            if isinstance(service, Table) and "extends" in service.entries:
                services[name] = _alone(service)
                for depth, base in enumerate(self._bases(service, tree, folder)):
                    below.setdefault(depth, {})[name] = base
        self.layers += [Table({"services": Table(bases, tree.place)}, tree.place) for bases in below.values()]
        own = {key: value for key, value in tree.entries.items() if key != "include"}
        if services:
            own["services"] = replace(tree.table("services"), entries=services)
        self.layers.append(Table(own, tree.place))

    def _include(self, entry: Node, folder: Path) -> None:
        paths = [_at(folder, path) for path in _paths(entry)]
        if any(path in self._open for path in paths):
            raise Refused(entry.place, "it includes itself", "Take it out of include.")
        if len(self._open) > MAX_CHAIN:
            raise Refused(entry.place, f"more than {MAX_CHAIN} files include each other", "Include them side by side.")
        if paths[0] not in self._included:  # once, also where several files include it
            self._included.update(paths)
            for path in paths:
                self.add(path, paths[0].parent, entry.place)

    def _tree(self, file: Path, folder: Path, named_at: Place) -> Table | None:
        """A file with its relative paths from the stack's folder. It is read once, however many services extend it."""
        if (file, folder) not in self.trees:
            self.trees[file, folder] = None
            with self._report.collecting():
                size = min(self._size(file, named_at), MAX_BYTES)
                self._budget.file(named_at, size)
                tree = document.read(file, self._report.refuse)
                self._budget.tree(named_at, tree, size)
                self.trees[file, folder] = self._moved(tree, folder)
        return self.trees[file, folder]

    def _size(self, file: Path, named_at: Place) -> int:
        try:
            status = file.stat()
            if stat.S_ISREG(status.st_mode):
                return status.st_size
            why = "not a regular file"
        except OSError as error:
            if named_at.file == file:
                raise  # the settings name it
            why = error.strerror or str(error)
        raise Refused(named_at, f"{file}: {why}", "Name a Compose file.")

    def _bases(self, service: Table, tree: Table, folder: Path) -> list[Table]:
        """What a service extends, and what that does, the deepest first."""
        bases: dict[tuple[Path, str], Table] = {}
        start = service.place
        with self._report.collecting():
            while (extends := service.entries.get("extends")) is not None:
                name, file = _extended(extends)
                if file is not None:
                    path = _at(folder, file)
                    if (other := self._tree(path, path.parent, extends.place)) is None:
                        return []
                    tree, folder = other, path.parent
                services = tree.table("services").entries
                if not isinstance(found := services.get(name), Table):
                    hint = did_you_mean(name, services) or "Name one that is there."
                    raise Refused(extends.place, f"there is no service {name} to extend", hint)
                if (tree.place.file, name) in bases:
                    raise Refused(extends.place, f"service {name} extends itself", "Take one of the extends out.")
                if len(bases) == MAX_CHAIN:
                    raise Refused(start, f"more than {MAX_CHAIN} services extend each other", "Merge some of them.")
                service = found
                bases[tree.place.file, name] = _alone(service)
                self._budget.tree(start, bases[tree.place.file, name])
            return list(reversed(bases.values()))
        # The missing base may have had the image.
        return [Table({"image": Scalar(NO_IMAGE, start)}, start)]

    def _moved(self, tree: Table, folder: Path) -> Table:
        """The file with its relative paths rewritten to start at the stack's folder."""
        if folder == self._base:
            return tree
        to = os.path.relpath(folder, self._base)

        def change(value: Scalar, place: str) -> Scalar:
            is_mount = _MOUNT.fullmatch(place) is not None
            if is_mount and _RELATIVE_DEFAULT.match(value.text):
                self._report.reject(value, "a relative path in a variable of an included file", "Write ./ before it.")
            moves = value.text.startswith(".") if is_mount else _FILE.fullmatch(place) and value.text[:1] not in "/$"
            return replace(value, text=f"./{to}/{value.text}") if moves else value

        moved = map_scalars(tree, change)
        return moved if isinstance(moved, Table) else tree


def _paths(entry: Node) -> list[str]:
    """The files of one entry of ``include``."""
    if isinstance(entry, Table):
        if entry.entries.keys() != {"path"}:
            raise Refused(entry.place, "only `path` of an include is read for a swarm", _PLAIN_PATH)
        entry = entry.entries["path"]
    return [_path(path) for path in (entry.items if isinstance(entry, Items) and entry.items else [entry])]


def _extended(extends: Node) -> tuple[str, str | None]:
    """The service that ``extends`` names, and its file."""
    name, file = extends, None
    if isinstance(extends, Table):
        name, file = extends.entries.get("service", extends), extends.entries.get("file")
    if not isinstance(name, Scalar):
        raise Refused(extends.place, "extends names no service", "Write {service: name}, and file: for another file.")
    return name.text, None if file is None else _path(file)


def _at(folder: Path, path: str) -> Path:
    return Path(os.path.normpath(folder / path))


def _path(node: Node) -> str:
    if not isinstance(node, Scalar) or not node.text or any(odd in node.text for odd in ("$", "://", "\0")):
        raise Refused(node.place, "no plain path", _PLAIN_PATH)
    return node.text


def _alone(service: Table) -> Table:
    return replace(service, entries={key: value for key, value in service.entries.items() if key != "extends"})
