"""Find the Git submodules of a build context that are not checked out. Docker would build them as empty folders."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

_PATH = re.compile(r'(?m)^\s*path\s*=\s*"?(.+?)"?\s*$')


def missing(empty_folders: Iterable[Path]) -> Iterator[tuple[Path, str]]:
    """Yield the repository and the path of each of these folders that a ``.gitmodules`` file lists."""
    for folder in empty_folders:
        for repository in folder.parents:
            with suppress(OSError):
                path = folder.relative_to(repository).as_posix()
                if path in _PATH.findall((repository / ".gitmodules").read_text(errors="replace")):
                    yield repository, path
