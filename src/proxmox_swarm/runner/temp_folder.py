"""A run's folder for temporary files: removed at its end, and after a kill by the next run.

bpg's provider writes each first-boot file there before it uploads it, the node's private host key in clear.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


@contextmanager
def created(record: Path) -> Iterator[Path]:
    """Create a private folder and note it beside ``record``. It is elsewhere, because sockets need a short path."""
    folder = Path(tempfile.mkdtemp(prefix="")).absolute()
    _link(record).symlink_to(folder)
    try:
        yield folder
    finally:
        remove(record)


def remove(record: Path) -> None:
    """Remove the folder that is noted beside ``record``, if any. The session has to be ended first."""
    with suppress(OSError):
        folder = _link(record).readlink()
        if folder.lstat().st_uid == os.geteuid():  # after a reboot the name is anybody's
            shutil.rmtree(folder, ignore_errors=True)
    _link(record).unlink(missing_ok=True)


def _link(record: Path) -> Path:
    return record.with_suffix(".tmp")
