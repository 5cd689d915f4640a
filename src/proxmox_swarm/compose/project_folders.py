"""Resolve bind mounts with a relative path to the project's files, and describe how the result differs from a real mount.

A bind mount would hide the image's folder and persist what the service writes. Configs do neither, so the user gets a
warning. It is not an error, because most Compose files omit ``:ro`` for files that no service writes, and they work.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Literal

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The file limit of a mounted folder. Each file becomes an object in the Raft state of every manager.
MAX_FILES = 300
#: The limit for all directory entries, because symbolic links can multiply folders without adding a file.
MAX_ENTRIES = 10_000
#: The deploy label that selects whether mounted folders contain only the project's files, or the image's files too.
FOLDERS = "proxmox-swarm.folders"
TOO_LARGE = "Put it in an image or a volume."
#: Empty files whose only purpose is to keep a folder in Git.
_GIT_PLACEHOLDERS = frozenset({".gitkeep", ".keep"})

Choice = Literal["exact", "merged"]
_CHOICES: dict[str, Choice] = {"exact": "exact", "merged": "merged"}


@dataclass(frozen=True)
class ProjectMount:
    """A mounted file or folder of the project. ``written`` is its path relative to the Compose file, for messages."""

    service: str
    real: Path
    written: str
    target: PurePosixPath
    read_only: bool
    #: the folders that symbolic links may point into, besides the mounted one, each in resolved and unresolved form
    project: tuple[Path, ...] = ()

    def files(self, warn: Callable[[str], object]) -> list[tuple[Path, PurePosixPath]]:
        """Return each file with its path in the container. Raises StackUnreadable."""
        try:
            resolved = _resolved(self.real)
            if (
                resolved != self.real
                and _is_included(self.real, self.project)
                and not _is_included(resolved, self.project)
            ):
                warn(
                    f"service {self.service}: {self.written} links to {resolved}, outside of the project, so it is copied "
                    "from the machine that runs `up`. Copy it into the project, or mount the link's target instead"
                )
            if self.real.is_file():
                return [(self.real, self.target)]
            if not self.real.is_dir():
                raise self._missing("no such file or folder")
            found = sorted(self._walk(resolved, warn))
        except (OSError, ValueError) as error:
            path, why = getattr(error, "filename", None) or self.real, getattr(error, "strerror", None) or str(error)
            raise self.refused(path, why, "Check the path and its permissions.") from error
        if not found:
            raise self._missing("the folder is empty")
        return [(path, self.target / path.relative_to(self.real).as_posix()) for path in found]

    def _walk(self, top: Path, warn: Callable[[str], object]) -> Iterator[Path]:
        """Yield the files below the folder. Symbolic links are followed, but the yielded paths are not resolved."""
        files = entries = 0
        pending: list[tuple[Path, tuple[Path, ...]]] = [(self.real, (top,))]
        while pending:
            folder, above = pending.pop()
            for path in sorted(path for path in folder.iterdir() if path.name != ".git"):
                real = _resolved(path) if path.is_symlink() else above[-1] / path.name
                is_file, is_folder = real.is_file(), real.is_dir()
                if (is_file or is_folder) and path.is_symlink() and not _is_included(real, (top, *self.project)):
                    why = f"it is a link to {real}, which is not one of the project's files"
                    raise self.refused(path, why, "Remove the link, or copy the file into the project.")
                if is_folder and not any(parent.is_relative_to(real) for parent in above):
                    pending.append((path, (*above, real)))
                elif not is_file:
                    kind = "a symbolic link loop" if is_folder else "neither a file nor a link to a file"
                    warn(f"service {self.service}: {path} is {kind}, and is not copied")
                elif not _is_git_placeholder(path):
                    if os.fsencode(path).decode(errors="replace") != str(path):
                        raise self.refused(path, "its name is not UTF-8", "Rename it.")
                    files += 1
                    yield path
                entries += 1
                if files > MAX_FILES or entries > MAX_ENTRIES:
                    limit = f"{MAX_FILES} files" if files > MAX_FILES else f"{MAX_ENTRIES:,} folders and links"
                    raise self.refused(self.real, f"the folder contains more than {limit}", TOO_LARGE)

    def refused(self, path: Path, why: str, hint: str) -> StackUnreadable:
        """Return the error for a file that cannot be copied."""
        if not self.read_only and os.path.isdir(self.real):  # noqa: PTH112 - never raises
            hint += f" If {self.written} is the service's data, {self.as_data}."
        return refused(self.service, str(path), why, hint)

    @property
    def as_data(self) -> str:
        """The instruction to store this folder on a node."""
        return f"list it in the stack's dataFolders setting (`stacks add` takes --data {shlex.quote(self.written)})"

    @property
    def as_volume(self) -> str:
        """The volume to suggest if the service stores data there."""
        if self.real.is_file():
            return f"data:{self.target.parent}"
        name = re.sub(r"[^A-Za-z0-9_-]", "", self.real.name)
        return f"{name if len(name) > 1 else 'data'}:{self.target}"

    def _missing(self, why: str) -> StackUnreadable:
        data = (
            ""
            if self.read_only
            else f" For a folder that the service writes, declare a volume ({self.as_volume}) or {self.as_data}."
        )
        return refused(
            self.service, str(self.real), why, f"If you mean a path on the nodes, use an absolute path.{data}"
        )


def has_files(path: Path, ignored: Collection[str] = ()) -> bool:
    """Return False if a path is missing, or is a folder with nothing but folders, placeholders and ``ignored`` names."""
    try:
        path.lstat()
        found = (entry for entry in path.rglob("*") if entry.is_symlink() or not _is_readable_folder(entry))
        return not _is_readable_folder(path) or any(
            entry.name not in ignored and not _is_git_placeholder(entry) for entry in found
        )
    except (OSError, ValueError) as error:
        return not isinstance(error, FileNotFoundError)


def _is_readable_folder(path: Path) -> bool:
    return path.is_dir() and os.access(path, os.R_OK)


def refused(service: str, path: str, why: str, hint: str) -> StackUnreadable:
    """Return the error for a mount that cannot be copied into a service."""
    return StackUnreadable(f"copying {path} into service {service}", cause=why, hint=hint)


def choice_of(service: str, spec: ServiceSpec) -> Choice | None:
    """Return the value of the service's ``proxmox-swarm.folders`` label, or None. Raises StackUnreadable."""
    value = spec.labels.get(FOLDERS)
    if value is not None and value not in _CHOICES:
        raise StackUnreadable(
            f"reading the labels of service {service}",
            cause=f"{FOLDERS} is {value!r}",
            hint="Use exact to show only the project's files in mounted folders, or merged to keep the image's files too.",
        )
    return _CHOICES.get(value or "")


def hiding_mount(folder: ProjectMount) -> Json:
    """Return a tmpfs mount that hides the image's folder. The engine mounts deeper paths later, so the configs are on top.

    Source: moby daemon/volumes.go, sortMounts. runc makes the mount read-only after everything is mounted.
    """
    return {
        "Type": "tmpfs",
        "Target": str(folder.target),
        **({"ReadOnly": True} if folder.read_only else {}),
        "TmpfsOptions": {"Mode": 0o755},
    }


def differences(folder: ProjectMount, choice: Choice | None) -> Iterator[str]:
    """Yield a warning, with a fix, for each way in which the copied files behave differently from a bind mount."""
    about = f"service {folder.service}: {folder.written}"
    if folder.real.is_file():
        if not folder.read_only:
            yield (
                f"{about} is copied as a config: the service cannot write to {folder.target}, and every user of the "
                "container can read it. Add :ro, which restarts no tasks. For data, declare a volume "
                f"({folder.as_volume}); for a password, use a secret"
            )
        return
    if not folder.read_only:
        yield (
            f"{about} is copied, so anything that the service writes to {folder.target} is lost with its container. For "
            f"project files, add :ro, which restarts no tasks. For data, declare a volume ({folder.as_volume}) or "
            + folder.as_data
        )
    # Leftover files from the image matter mainly in configuration folders, which programs read as a whole.
    if choice is None and "etc" in folder.target.parts:
        yield (
            f"{about} is copied into {folder.target}, where the image's own files remain visible. Set the deploy label "
            f"{FOLDERS}: exact to hide them, or set it to merged to keep them"
        )


def _resolved(path: Path) -> Path:
    return Path(os.path.realpath(path))  # Path.resolve raises for a loop


def _is_included(path: Path, folders: tuple[Path, ...]) -> bool:
    """Return whether a path is inside one of the folders and not in ``.git``, whose files may contain a token."""
    return any(path.is_relative_to(folder) and ".git" not in path.relative_to(folder).parts for folder in folders)


def _is_git_placeholder(path: Path) -> bool:
    return path.name in _GIT_PLACEHOLDERS and path.stat().st_size == 0
