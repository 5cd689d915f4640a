"""Find the file system that contains each of the given paths.

``args``: ``paths``. Result: for each path, ``file_system`` (its type), ``data_disk`` (whether that is the managed data
disk), ``exists`` and ``empty``. A missing path gets the file system that it would be created on.
"""

from __future__ import annotations

import os
import re
import threading
import time
from pathlib import Path
from typing import Any

MOUNTS = Path("/proc/self/mountinfo")
#: The drop-in that data_disk.py writes. Its first path is the data disk's mount point.
GUARD = Path("/etc/systemd/system/docker.service.d/50-proxmox-swarm-data.conf")
#: Seconds to wait for the file systems. A path on an unreachable file server blocks forever.
TIMEOUT = 5.0


def mount_table() -> dict[Path, tuple[str, str]]:
    """Return the device and the file system type at each mount point; see proc_pid_mountinfo(5)."""
    table = {}
    for line in MOUNTS.read_text(errors="surrogateescape").splitlines():
        fields = line.split(" ")
        point = re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), fields[4])
        table[Path(point)] = (fields[2], fields[fields.index("-", 6) + 1])
    return table


def examine(path: str, results: dict[str, tuple[Path, bool, bool]]) -> None:
    """Store the path without symbolic links, whether it exists, and whether it is empty."""
    real = Path(os.path.realpath(path))
    try:
        with os.scandir(real) as entries:
            results[path] = (real, True, next(entries, None) is None)
    except FileNotFoundError:
        results[path] = (real, False, True)
    except OSError:  # a file, or a folder that cannot be read
        results[path] = (real, True, False)


def main(args: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the facts of each path; see the module docstring."""
    results: dict[str, tuple[Path, bool, bool]] = {}
    threads = [threading.Thread(target=examine, args=(path, results), daemon=True) for path in args["paths"]]
    for thread in threads:
        thread.start()
    end = time.monotonic() + TIMEOUT
    for thread in threads:
        thread.join(max(0.0, end - time.monotonic()))
    table = mount_table()  # read last, because the access to a path may have started an automount
    required = re.search(r"^RequiresMountsFor=(\S+)", GUARD.read_text(), re.MULTILINE) if GUARD.exists() else None
    data_disk = table.get(Path(required[1])) if required else None
    found = []
    for path in args["paths"]:
        real, exists, empty = results.get(path, (Path(path), True, False))
        mount = next((table[folder] for folder in (real, *real.parents) if folder in table), ("", ""))
        found.append({"file_system": mount[1], "data_disk": mount == data_disk, "exists": exists, "empty": empty})
    return found
