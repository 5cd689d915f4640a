"""Collect the project's files for a backup, and restore them.

The whole folder is saved, because the program, hooks and Compose files may read any file in it.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path, PurePosixPath

from proxmox_swarm.common import atomic
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import project_name
from proxmox_swarm.settings import Settings
from proxmox_swarm.settings.includes import expand
from proxmox_swarm.settings.stackfile import read_stack_file
from proxmox_swarm.swarm.recovery.backup_file import SavedFile, is_backup

#: The first part of a file name in the backup. It says whether the path is relative to the project or to the root.
INSIDE, OUTSIDE = "project", "outside"
#: The folder to which files from outside the project are restored. A restore never writes outside the project.
RESTORED_OUTSIDE = "restored-outside"
#: The maximum total size of the files in bytes. The largest files are skipped first.
MAX_SIZE = 100 << 20
_SKIPPED = (
    *(".git", ".venv", ".venv-*", ".lab", ".pulumi", ".test-results", ".hypothesis", ".*_cache", "__pycache__"),
    *("node_modules", ".*.backup.new", ".before-restore-*"),
)


@dataclass
class Collected:
    """The collected files by their names in a backup, and the skipped files (``left_out``), each with the reason."""

    files: dict[str, SavedFile] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)


def collect(project: Path, settings: Settings, environment: Mapping[str, str], never: Collection[Path]) -> Collected:
    """Read the project's files and the outside files that the settings refer to, except those in or under ``never``."""
    project = _absolute(project)
    stack_file = project / f"Pulumi.{settings.stack}.yaml"
    included = read_stack_file(stack_file, project_name(project)).get("include") if settings.from_file else None
    stacks = settings.stacks.values()
    compose_files = [_absolute(project / file) for stack in stacks for file in stack.files]
    named = {
        *([stack_file] if stack_file.exists() else []),
        *(
            _absolute(project / expand(entry, environment))
            for entry in (included if isinstance(included, list) else ())
        ),
        *(_absolute(project / file) for stack in stacks for file in stack.env_file),
        *compose_files,
    }
    roots = {project, *(file.parent for file in compose_files if not project.is_relative_to(file.parent))}
    excluded = {os.path.realpath(path) for path in never}
    found = Collected()
    paths = {path for top in roots for path in _walk(top, project, excluded, found)}
    paths -= {path for path in paths if path.parent == project and fnmatch(path.name, "Pulumi.*.yaml")}
    links = {path: link for path in paths if (link := _link_within(path, project))}
    # A file below a saved link is restored through that link's target.
    paths = {_without_links(path, links) for path in paths - links.keys()}
    needed = {_without_links(path, links) for path in named}
    bytes_left = MAX_SIZE
    for path in sorted(paths | needed, key=lambda path: (path not in needed, _size(path), path)):
        if _size(path) > bytes_left:
            found.left_out.append(f"{path}: the files would exceed {MAX_SIZE >> 20} MiB in total")
            continue
        try:
            found.files[_name(path, project)] = SavedFile(path.read_bytes(), path.stat().st_mode & 0o777)
        except OSError as error:
            found.left_out.append(f"{path}: {error.strerror}")
        bytes_left -= _size(path)
    for path, link in links.items():
        if _without_links(path.parent, links) == path.parent:
            found.files[_name(path, project)] = SavedFile(link=link)
    found.left_out = sorted(set(found.left_out))
    return found


def _walk(folder: Path, project: Path, excluded: Collection[str], found: Collected) -> Iterator[Path]:
    """Yield the files under a folder, and the symbolic links to folders within the project."""
    try:
        entries = sorted(folder.iterdir())
    except OSError as error:
        found.left_out.append(f"{folder}: {error.strerror}")
        return
    for path in entries:
        if any(fnmatch(path.name, pattern) for pattern in _SKIPPED) or os.path.realpath(path) in excluded:
            continue
        # Use os.path, because Path raises an error for an unreadable entry.
        if os.path.isfile(path):  # noqa: PTH113
            if not is_backup(path):  # otherwise each backup would contain all earlier backups
                yield path
        elif _link_within(path, project):
            yield path
        elif os.path.isdir(path) and not os.path.exists(path / "pyvenv.cfg"):  # noqa: PTH110, PTH112
            if path.is_symlink():
                found.left_out.append(f"{path}: a link to a folder outside of the project")
            else:
                yield from _walk(path, project, excluded, found)


def _link_within(path: Path, project: Path) -> str:
    """Return the relative target of a link to a project folder, otherwise "". A link to a file is saved as that file."""
    if not (os.path.islink(path) and os.path.isdir(path) and path.is_relative_to(project)):  # noqa: PTH112, PTH114
        return ""
    target, parent, top = (Path(os.path.realpath(one)) for one in (path, path.parent, project))
    return os.path.relpath(target, parent) if target.is_relative_to(top) and parent.is_relative_to(top) else ""


def _without_links(path: Path, links: Mapping[Path, str]) -> Path:
    link = next((folder for folder in (*reversed(path.parents), path) if folder in links), None)
    if link is None:
        return path
    return _without_links(_absolute(link.parent / links[link] / path.relative_to(link)), links)


def _absolute(path: Path) -> Path:
    return Path(os.path.abspath(path))  # noqa: PTH100 - keeps links


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


def _name(path: Path, project: Path) -> str:
    return f"{INSIDE}/{path.relative_to(project)}" if path.is_relative_to(project) else f"{OUTSIDE}{path}"


@dataclass
class Comparison:
    """The files of a backup that are missing or different in the project, by their paths relative to the project."""

    missing: dict[Path, SavedFile] = field(default_factory=dict)
    different: dict[Path, SavedFile] = field(default_factory=dict)


def compare(project: Path, files: Mapping[str, SavedFile]) -> Comparison:
    """Compare a backup's files with the project. Raises CommandError for a name that points outside the project."""
    found = Comparison()
    for name, saved in files.items():
        kind, _, rest = name.partition("/")
        if kind not in (INSIDE, OUTSIDE) or (kind == OUTSIDE and _matches(Path("/", rest), saved)):
            continue
        if ".." in PurePosixPath(rest).parts or rest.startswith("/") or not rest:
            raise CommandError(f"the backup has a file {name!r}, which is outside of the project. Use another backup")
        path = Path(rest) if kind == INSIDE else Path(RESTORED_OUTSIDE, rest)
        if not os.path.lexists(project / path):
            found.missing[path] = saved
        elif not _matches(project / path, saved):
            found.different[path] = saved
    return found


def _matches(path: Path, saved: SavedFile) -> bool:
    try:
        if saved.link:
            return os.path.realpath(path) == os.path.realpath(path.parent / saved.link)
        return path.read_bytes() == saved.data
    except OSError:
        return False


def put(project: Path, files: Mapping[Path, SavedFile], aside: Path) -> None:
    """Write each file atomically, accessible only to its owner. Replaced files are moved to ``aside``. Raises OSError.

    ``Pulumi.yaml`` is written first and the stack file last, so that an interrupted restore can be resumed.
    """

    def order(name: Path) -> tuple[bool, bool, bool, Path]:
        return str(name) != "Pulumi.yaml", fnmatch(str(name), "Pulumi.*.yaml"), bool(files[name].link), name

    for name in sorted(files, key=order):
        path, saved = project / name, files[name]
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent) as folder:
            new = Path(folder) / "new"
            if saved.link:
                new.symlink_to(saved.link)
            else:
                atomic.write(new, saved.data, mode=0o600 | saved.mode & 0o100)
            if os.path.lexists(path):
                aside.mkdir(mode=0o700, exist_ok=True)
                (aside / name).parent.mkdir(parents=True, exist_ok=True)
                path.rename(aside / name)
            new.replace(path)
