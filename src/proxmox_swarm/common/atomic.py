"""Write files atomically: a reader sees the old or the new content, also after a failure or a kill.

The content goes to a private draft in the same folder, which is then renamed. All functions raise OSError.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PRIVATE = 0o600


def write(
    file: Path, content: str | bytes, *, mode: int | None = None, follow_links: bool = True, durable: bool = True
) -> None:
    """Create or replace a file, keeping its owner. Text is encoded as UTF-8.

    Without ``mode``, an existing file keeps its mode and a new file is private. If ``file`` is a symbolic link, its
    target is written, or without ``follow_links`` the link is replaced. ``durable`` waits until the file is on the disk.
    """
    with writing(file, content, mode=mode, follow_links=follow_links, durable=durable):
        pass


@contextmanager
def writing(
    file: Path, content: str | bytes, *, mode: int | None = None, follow_links: bool = True, durable: bool = True
) -> Iterator[Path]:
    """Like :func:`write`, but yield the draft for a check first. If the block raises, ``file`` is not changed."""
    if follow_links:
        file = Path(os.path.realpath(file))
    old = _existing(file)
    if mode is None:
        mode = old.st_mode & 0o777 if old else PRIVATE
    with draft(file.with_name(f".{file.name}.{os.urandom(4).hex()}"), content, durable=durable) as path:
        yield path
        _set_access(path, mode, old)
        publish(path, file, durable=durable)


@contextmanager
def draft(path: Path, content: str | bytes, *, durable: bool = True) -> Iterator[Path]:
    """Create a new private file and yield its path. The file is deleted on exit unless it was published."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE)
    try:
        with os.fdopen(descriptor, "wb") as stream:
            stream.write(content.encode() if isinstance(content, str) else content)
            stream.flush()
            if durable:
                os.fsync(descriptor)
        yield path
    finally:
        path.unlink(missing_ok=True)


def publish(path: Path, file: Path, *, durable: bool = True) -> None:
    """Rename the draft at ``path`` to ``file``."""
    path.replace(file)
    if durable:
        with suppress(OSError), _opened(file.parent, os.O_DIRECTORY) as folder:  # not every file system supports this
            os.fsync(folder)


def _existing(file: Path) -> os.stat_result | None:
    """Return the status of the file to replace, or None if it is missing or a symbolic link."""
    try:
        found = file.lstat()
    except FileNotFoundError:
        return None
    if stat.S_ISLNK(found.st_mode):
        return None
    if not stat.S_ISREG(found.st_mode):  # root would otherwise replace /dev/null through a link to it
        raise OSError(errno.EINVAL, "Not a regular file", str(file))
    return found


def _set_access(path: Path, mode: int, old: os.stat_result | None) -> None:
    """Give a draft the user and group of the old file, as far as permitted, and only then its mode."""
    with _opened(path, os.O_NOFOLLOW) as descriptor:
        if old:
            with suppress(OSError):
                os.fchown(descriptor, old.st_uid if os.geteuid() == 0 else -1, old.st_gid)
            if os.fstat(descriptor).st_gid != old.st_gid:
                mode &= 0o707 | (mode & 0o007) << 3  # a different group gets no more access than everyone has
        if mode != PRIVATE:
            os.fchmod(descriptor, mode)


@contextmanager
def _opened(path: Path, flags: int) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
