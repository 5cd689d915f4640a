"""Advisory locks on open files. The kernel releases one when its file is closed or its process ends."""

import fcntl
from typing import IO


def try_lock(file: int | IO[str], *, shared: bool = False) -> bool:
    """Take the lock without waiting; returns whether it was free."""
    try:
        fcntl.flock(file, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
