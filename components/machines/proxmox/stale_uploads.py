"""Delete the temporary copies of first-boot files that the Proxmox VE provider leaves behind when it is killed."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.state import State

#: The size in bytes above which a file is not read. A first-boot file has a few thousand bytes.
MAX_SIZE = 1 << 20


def remove(recorded: State) -> None:
    """Delete the user's temporary files that contain a host key of this stack. Call this only while the stack is locked."""
    keys = [found.host_key.encode() for found in recorded.first_boots.values()]
    folder = Path(os.environ.get("PROXMOX_VE_TMPDIR") or tempfile.gettempdir())
    for file in folder.glob("raw[0-9]*") if keys else ():
        with suppress(OSError):
            status = file.lstat()
            if status.st_uid == os.geteuid() and status.st_size < MAX_SIZE and file.is_file():
                content = file.read_bytes()
                if content.startswith(b"#cloud-config") and any(key in content for key in keys):
                    file.unlink()
