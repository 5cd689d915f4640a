"""Let a process claim the directory that it fills, so that it can be ended before the directory is used again.

A process whose SSH connection is cut goes on until sshd notices that, which may take hours.
"""

from __future__ import annotations

import fcntl
import os
import signal
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.host.remote.shared.polling import attempts

#: The file has the ID of the process, which is valid only while the file is locked.
FILE = "claimed-by"
TIMEOUT = 30.0


def claim(folder: Path) -> None:
    """Claim a directory until this process exits. It gets SIGTERM if the claim is revoked."""
    handle = os.open(folder / FILE, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    fcntl.flock(handle, fcntl.LOCK_EX)
    os.write(handle, b"%d" % os.getpid())


def revoke(folder: Path) -> None:
    """End the process that has claimed a directory, if any, and wait for it. Raises SystemExit."""
    with suppress(FileNotFoundError), (folder / FILE).open("rb") as file:
        is_told = False
        for _ in attempts(TIMEOUT, 0.1):
            with suppress(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                return
            if not is_told and (pid := os.pread(file.fileno(), 20, 0)):
                is_told = True
                with suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGTERM)
        raise SystemExit(f"an interrupted command is still writing to {folder}: wait for it to finish")
