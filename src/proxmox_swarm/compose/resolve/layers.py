"""Read a stack's files with everything that they include or extend, and merge them into one.

The order of the steps is that of compose-spec/compose-go, loader/loader.go, include.go and extends.go.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.compose import document, env_files
from proxmox_swarm.compose.document import Invalid, Node, Place, Refused, Scalar, Table, content, is_text, listed
from proxmox_swarm.compose.fault_search import NO_IMAGE
from proxmox_swarm.compose.limits import MAX_CHAIN
from proxmox_swarm.compose.report import Stop
from proxmox_swarm.compose.resolve import environment
from proxmox_swarm.compose.resolve.long_form import LongForm, Pairs
from proxmox_swarm.compose.resolve.merge import Merger
from proxmox_swarm.compose.resolve.variables import Variables
from proxmox_swarm.compose.sources import OVERRIDE_NAMES
from proxmox_swarm.settings.errors import did_you_mean
from proxmox_swarm.settings.yaml_file import MAX_BYTES

_INCLUDE_KEYS = ("path", "env_file", "project_directory")


@dataclass(frozen=True)
class _File:
    """A Compose file: as parsed, with its tags, and interpolated in the long form."""

    tagged: Table
    tree: Table
    folder: Path
    variables: Variables
    #: The services that ``extends`` can name.
    services: Mapping[str, Node] = field(default_factory=dict)


def read(files: Sequence[Path], variables: Variables, parsed: dict[Path, Table]) -> Table:
    """Return the merged files. ``parsed`` caches them. Raises Stop if one cannot be read.

    Relative paths start at the folder of the first file. In an included or extended file they start at its own folder.
    """
    reader = _Reader(files[0].parent, variables, parsed)
    merged = reader.project(files, files[0].parent, variables, None)
    if None in reader.files.values():
        raise Stop  # Otherwise everything that the unreadable file declares would be reported as missing.
    return Table(merged.entries, Place(files[0], 1))


class _Reader:
    def __init__(self, base: Path, variables: Variables, parsed: dict[Path, Table]) -> None:
        #: The files by path, folder and variables. None if a file is unreadable.
        self.files: dict[tuple[Path, Path, Variables], _File | None] = {}
        self._base = base
        self._parsed = parsed
        self._as_compose, self._report, self._budget = variables.as_compose, variables.report, variables.budget
        self._merger = Merger(self._as_compose, self._report)
        self._included: set[Path] = set()
        self._open: list[Path] = []

    def project(self, paths: Sequence[Path], folder: Path, variables: Variables, named_at: Place | None) -> Table:
        """Merge a file and its override files."""
        merged = Table({}, Place(paths[0], 1))
        for path in paths:
            if file := self._file(path, folder, variables, named_at or Place(path, 1)):
                self._budget.services(file.tree.table("services"))
                self._open.append(path)
                merged = self._merger.merge_file(self._merger.reset(merged, file.tagged), self._expand(file))
                self._open.pop()
        return merged

    def _expand(self, file: _File) -> Table:
        """Return a file with what it includes and extends."""
        tree, included = file.tree.without("include"), list[Table]()
        for entry in listed(file.tree.entries.get("include")):
            with self._report.collecting():
                included += self._include(entry, file)
        if self._as_compose:
            for other in included:  # The first include has precedence, and `extends` sees the merged services.
                tree = self._import(other, tree, file)
            return self._extend_all(tree, file, tree.table("services").entries)
        services = {name: body for one in (*included, tree) for name, body in one.table("services").entries.items()}
        tree = self._extend_all(tree, file, services)
        for other in reversed(included):
            tree = self._merger.merge(self._merger.reset(other, file.tagged), tree)
        return tree

    def _import(self, included: Table, tree: Table, file: _File) -> Table:
        own, services = tree.table("services").entries, included.table("services")
        same = [name for name, body in services.entries.items() if name in own and content(own[name]) == content(body)]
        included = included.updated({"services": services.without(*same)}) if same else included
        return self._merger.merge(self._merger.reset(included, file.tagged), tree)

    def _include(self, entry: Node, file: _File) -> list[Table]:
        keys = entry.entries if isinstance(entry, Table) else {"path": entry}
        paths, env_paths, folders = (
            [_path(file.folder, one) for one in listed(keys.get(key))] for key in _INCLUDE_KEYS
        )
        if not paths or keys.keys() - _INCLUDE_KEYS:
            hint = "It may also have env_file and project_directory."
            raise Refused(entry.place, "an include entry has no path, or has an unknown key", hint)
        if any(path in self._open for path in paths):
            raise Refused(entry.place, "the file includes itself", "Remove this entry from include.")
        if len(self._open) > MAX_CHAIN:
            why = f"includes are nested more than {MAX_CHAIN} levels deep"
            raise Refused(entry.place, why, "Include the files from one file.")
        if paths[0] in self._included and not self._as_compose:
            return []
        self._included.update(paths)
        folder, outer = folders[0] if folders else paths[0].parent, file.variables.values
        if self._as_compose and not env_paths and os.path.isfile(folder / ".env"):  # noqa: PTH113 - never raises
            env_paths = [folder / ".env"]
        try:
            values = {**env_files.read(env_paths, outer, self._report), **outer}
        except OSError as error:
            raise Refused(entry.place, f"{error.filename}: {error.strerror}", "Correct the env_file path.") from None
        variables = Variables(
            values, folder if self._as_compose else self._base, self._as_compose, self._report, self._budget
        )

        def with_own_variables(service: Table) -> Table:
            if service.table("build").entries:
                service = service.with_default(("build", "context"), Scalar(str(folder), service.place))
            is_list = isinstance(service.entries.get("environment"), Pairs)  # Compose resolves only a list this early.
            return environment.with_passed_variables(service, variables) if is_list else service

        return [self.project(paths, folder, variables, entry.place).map_tables("services", with_own_variables)]

    def _extend_all(self, tree: Table, file: _File, services: Mapping[str, Node]) -> Table:
        file = _File(file.tagged, tree, file.folder, file.variables, services)
        extended: dict[str, Node] = {}
        for name, service in tree.table("services").entries.items():
            if isinstance(service, Table) and "extends" in service.entries:
                # If the base cannot be read, it may have had the image.
                extended[name] = Table.of(service.place, image=NO_IMAGE).updated(service.without("extends").entries)
                with self._report.collecting():
                    extended[name] = self._extend(name, service, file, ())
        return tree.updated({"services": tree.table("services").updated(extended)}) if extended else tree

    def _extend(self, name: str, service: Table, file: _File, chain: tuple[tuple[Path, str], ...]) -> Table:
        """Return a service merged over its base. ``chain`` lists the bases that led to it."""
        if (extends := service.entries.get("extends")) is None:
            return service
        keys = extends.entries if isinstance(extends, Table) else {"service": extends}
        if not is_text(base_name := _valid(keys.get("service"))):
            hint = "Write {service: name}, and add file: for another file."
            raise Refused(extends.place, "extends does not name a service", hint)
        other: _File | None = file
        if "file" in keys:
            path = _path(file.folder, keys["file"])
            key = (path, path.parent, file.variables)
            other = self.files[key] if key in self.files else self._file(*key, extends.place)
        if other is None:
            return service
        if not isinstance(base := other.services.get(base_name.text), Table):
            hint = did_you_mean(base_name.text, other.services) or "Specify an existing service."
            raise Refused(extends.place, f"there is no service {base_name.text} to extend", hint)
        link = (other.tagged.place.file, base_name.text)
        if link in chain:
            raise Refused(extends.place, f"service {link[1]} extends itself", "Remove one extends from the cycle.")
        if len(chain) == MAX_CHAIN:
            why = f"extends is nested more than {MAX_CHAIN} levels deep"
            raise Refused(extends.place, why, "Merge some of the services.")
        self._budget.tree(service.place, base)
        base, position = self._extend(link[1], base, other, (*chain, link)), ("services", name)
        base = self._merger.reset(base, file.tagged.table("services").table(name), position)
        return self._merger.merge(base, service.without("extends"), position)

    def _file(self, path: Path, folder: Path, variables: Variables, named_at: Place) -> _File | None:
        found = None
        with self._report.collecting():
            size = min(_size(path, named_at), MAX_BYTES)
            self._budget.file(named_at, size)
            if path not in self._parsed:
                self._parsed[path] = document.read(path, self._report.refuse, path.name in OVERRIDE_NAMES)
            tagged = self._parsed[path]
            self._budget.tree(named_at, tagged, size, ports=False)
            # The CLI selects a schema by the version key. Without the key it uses its newest, which includes all others.
            unused = ["version", "name", *(key for key in tagged.entries if key.startswith("x-"))]
            tree = LongForm(folder, self._base, variables).file(variables.interpolate(tagged.without(*unused)))
            self._budget.ports(tree.table("services"))
            if not self._as_compose:  # The CLI reads env files before it merges, so they override earlier files.
                tree = tree.map_tables("services", lambda service: environment.with_env_files(service, variables))
            found = _File(tagged, tree, folder, variables, tree.table("services").entries)
        self.files[path, folder, variables] = found
        return found


def _size(file: Path, named_at: Place) -> int:
    try:
        status = file.stat()
        if stat.S_ISREG(status.st_mode):
            return status.st_size
        why = "not a regular file"
    except OSError as error:
        if named_at.file == file:
            raise  # The file is named in the settings, so there is no line to report.
        why = error.strerror or str(error)
    raise Refused(named_at, f"{file}: {why}", "Specify the path of a Compose file.")


def _valid(node: Node | None) -> Node | None:
    if isinstance(node, Invalid) and node.problems:
        raise Refused(node.place, node.problems[0].why, node.problems[0].hint)
    return node


def _path(folder: Path, node: Node) -> Path:
    if not is_text(path := _valid(node)) or not path.text or "://" in path.text or "\0" in path.text:
        raise Refused(node.place, "expected the path of a local file", "Use a plain path, relative to this file.")
    return Path(os.path.normpath(folder / path.text))
