"""Resolve bind mounts with a relative path to the project's files, and describe how the result differs from a real mount.

A bind mount would hide the image's folder and keep what the service writes. Configs do neither, so the operator is told. That
is a warning and no refusal: most people leave out ``:ro`` for files that no service writes, and their stacks run.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Literal

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import StackUnreadable

#: Each file is an object in the raft state of every manager.
MAX_FILES = 300
#: Links can multiply folders without adding a file.
MAX_ENTRIES = 10_000
#: Label of a service whose mounted folders hold the project's files alone, or the image's as well.
FOLDERS = "proxmox-swarm.folders"
TOO_LARGE = "Put it into an image or a volume."
#: Empty files that only keep a folder in git.
_KEEPERS = frozenset({".gitkeep", ".keep"})

Choice = Literal["exact", "merged"]


@dataclass(frozen=True)
class Mounted:
    """A file or folder of the project; ``written`` is its path as the Compose file may have it."""

    service: str
    real: Path
    written: str
    target: PurePosixPath
    read_only: bool
    #: the folders that links may lead to, besides the mounted one; each with and without links in its path
    project: tuple[Path, ...] = ()

    def files(self, warn: Callable[[str], object]) -> list[tuple[Path, PurePosixPath]]:
        """Each file, with its path in the container. Raises StackUnreadable."""
        try:
            resolved = _resolved(self.real)
            if (
                resolved != self.real
                and _is_included(self.real, self.project)
                and not _is_included(resolved, self.project)
            ):
                warn(
                    f"service {self.service}: {self.written} leads to {resolved}, outside of the project, which is copied "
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
        """The files below the folder, by the paths that they have through links."""
        files = entries = 0
        left: list[tuple[Path, tuple[Path, ...]]] = [(self.real, (top,))]
        while left:
            folder, above = left.pop()
            for path in sorted(path for path in folder.iterdir() if path.name != ".git"):
                real = _resolved(path) if path.is_symlink() else above[-1] / path.name
                is_file, is_folder = real.is_file(), real.is_dir()
                if (is_file or is_folder) and path.is_symlink() and not _is_included(real, (top, *self.project)):
                    why = f"it is a link to {real}, which is not one of the project's files"
                    raise self.refused(path, why, "Remove the link, or copy the file into the project.")
                if is_folder and not any(parent.is_relative_to(real) for parent in above):
                    left.append((path, (*above, real)))
                elif not is_file:
                    what = "a loop of links" if is_folder else "neither a file nor a link to one"
                    warn(f"service {self.service}: {path} is {what}, and is not copied")
                elif not _is_keeper(path):
                    if os.fsencode(path).decode(errors="replace") != str(path):
                        raise self.refused(path, "its name is not UTF-8", "Rename it.")
                    files += 1
                    yield path
                entries += 1
                if files > MAX_FILES or entries > MAX_ENTRIES:
                    many = f"{MAX_FILES} files" if files > MAX_FILES else f"{MAX_ENTRIES:,} folders and links"
                    raise self.refused(self.real, f"more than {many}", TOO_LARGE)

    def refused(self, path: Path, why: str, hint: str) -> StackUnreadable:
        """The error for a file that cannot be copied."""
        return refused(self.service, str(path), why, hint)

    @property
    def as_volume(self) -> str:
        """The volume to suggest if the service stores data there."""
        if self.real.is_file():
            return f"data:{self.target.parent}"
        name = re.sub(r"[^A-Za-z0-9_-]", "", self.real.name)
        return f"{name if len(name) > 1 else 'data'}:{self.target}"

    def _missing(self, why: str) -> StackUnreadable:
        data = "" if self.read_only else f" For data that the service writes, declare a volume: {self.as_volume}."
        return self.refused(self.real, why, f"If it is a path on the nodes, write the full path.{data}")


def refused(service: str, path: str, why: str, hint: str) -> StackUnreadable:
    """The error for a mount that no container can have."""
    return StackUnreadable(f"copying {path} into service {service}", cause=why, hint=hint)


def choice_of(service: str, spec: Json) -> Choice | None:
    """The value of the service's folders label, or None. Raises StackUnreadable."""
    said = (spec.get("Labels") or {}).get(FOLDERS)
    if said not in (None, "exact", "merged"):
        raise StackUnreadable(
            f"reading the labels of service {service}",
            cause=f"{FOLDERS} is {said!r}",
            hint="Write exact, for the project's files alone in mounted folders, or merged, for the image's beside them.",
        )
    return said


def cover(folder: Mounted) -> Json:
    """A mount that hides the image's folder. The engine mounts what is deeper later, so the configs lie on it.

    Source: moby daemon/volumes.go, sortMounts. The container gets it read-only once everything is mounted (runc).
    """
    return {
        "Type": "tmpfs",
        "Target": str(folder.target),
        **({"ReadOnly": True} if folder.read_only else {}),
        "TmpfsOptions": {"Mode": 0o755},
    }


def differences(folder: Mounted, choice: Choice | None) -> Iterator[str]:
    """How the container will differ from what people expect of the mount, and what to write."""
    about = f"service {folder.service}: {folder.written}"
    if folder.real.is_file():
        if not folder.read_only:
            yield (
                f"{about} is copied as a config: the service cannot write to {folder.target}, and every user of the "
                "container can read it. Add :ro, which restarts nothing; for data declare a volume, "
                f"{folder.as_volume}; for a password use a secret"
            )
        return
    if not folder.read_only:
        yield (
            f"{about} is copied, and what the service writes to {folder.target} is lost with its container. For files of the "
            f"project add :ro, which restarts nothing; for data declare a volume, {folder.as_volume}, or write the full path "
            "of a folder on the nodes"
        )
    # Elsewhere a left-over file of the image does no harm; a folder of configuration is read as a whole.
    if choice is None and "etc" in folder.target.parts:
        yield (
            f"{about} is laid over {folder.target}, where the image's own files stay. To hide them set the deploy label "
            f"{FOLDERS}: exact; if they are wanted, set it to merged"
        )


def _resolved(path: Path) -> Path:
    return Path(os.path.realpath(path))  # Path.resolve raises for a loop


def _is_included(path: Path, folders: tuple[Path, ...]) -> bool:
    """Whether a file is copied. Git's own files are not: they may hold a token."""
    return any(path.is_relative_to(folder) and ".git" not in path.relative_to(folder).parts for folder in folders)


def _is_keeper(path: Path) -> bool:
    return path.name in _KEEPERS and path.stat().st_size == 0
