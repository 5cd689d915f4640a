"""Collect the facts about a node that the Docker API does not report: disk space, node certificate, dockerd's state.

``args``: ``mounts``, the paths at which a separate disk should be mounted. Result: ``now`` (the host's clock, in seconds),
``disks`` (``path``, ``size`` and ``free`` in bytes, ``mounted``), ``certificate`` (PEM, or None), ``dockerd`` (its systemd
state, such as active or failed; "" if unknown) and ``said`` (dockerd's last log line if it fails to start).
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import run

DAEMON = Path("/etc/docker/daemon.json")
CERTIFICATE = "swarm/certificates/swarm-node.crt"


def docker_root() -> Path:
    """Return dockerd's data root."""
    try:
        return Path(json.loads(DAEMON.read_text())["data-root"])
    except (OSError, ValueError, KeyError, TypeError):
        return Path("/var/lib/docker")


def disk(path: Path, mounted: bool) -> dict[str, Any] | None:
    """Return a file system's size and free space as non-root users see them, or None if the path does not exist."""
    try:
        found = os.statvfs(path)
    except OSError:
        return None
    size = (found.f_blocks - found.f_bfree + found.f_bavail) * found.f_frsize
    return {"path": str(path), "size": size, "free": found.f_bavail * found.f_frsize, "mounted": mounted}


def output(*argv: str) -> str:
    """Return a command's stdout, or "" if the program is missing or hangs."""
    try:
        done = run(*argv, timeout=5)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.strip()


def last_error(log: str) -> str:
    """Return the last line of dockerd's log or, if that belongs to a stack trace, the panic's message."""
    lines = log.splitlines() or [""]
    panics = [line for line in lines if line.startswith(("panic: ", "fatal error: ")) or "level=panic" in line]
    panics = [line for line in panics if "logrus.Entry" not in line]  # This shows only an address.
    # systemd may already have started the next attempt.
    is_panic = panics and (".go:" in lines[-1] or lines[-1].startswith("time="))
    return " ".join((panics if is_panic else lines)[-1].split())[:400]


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Return the node's facts; see the module docstring."""
    root = docker_root()
    disks = [disk(Path("/"), True), disk(root, True)]
    for mount in map(Path, args["mounts"]):
        mounted = mount.is_mount()
        absent = {"path": str(mount), "size": 0, "free": 0, "mounted": False}
        disks.append((disk(mount, True) if mounted else None) or absent)
    certificate = root / CERTIFICATE
    # A dockerd that exits at startup is "activating" between attempts, and "failed" after the last one.
    state = output("systemctl", "show", "--property=ActiveState", "--value", "docker.service")
    log = ("journalctl", "--boot", "--identifier=dockerd", "--lines=200", "--output=cat", "--no-pager", "--quiet")
    return {
        "now": time.time(),
        "disks": [found for found in disks if found is not None],
        "certificate": certificate.read_text() if certificate.is_file() else None,
        "dockerd": state,
        "said": last_error(output(*log)) if state in ("failed", "activating") else "",
    }
