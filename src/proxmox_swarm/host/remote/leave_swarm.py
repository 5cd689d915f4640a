"""Make a worker leave its swarm and keep its certificate, so that its next join is as the same node.

``args``: ``root`` of dockerd's data, ``timeout`` of the leave; with ``forget``, only delete the certificate that was kept.

A leave empties the swarm folder and tells the managers nothing (moby 28, daemon/cluster/swarm.go, Leave). A join asks for
a certificate only if that folder has none (swarmkit node/node.go, loadSecurityConfig).
"""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import run

DOCKER = ("docker", "--host", "unix:///var/run/docker.sock")


def leave(timeout: float) -> None:
    """Leave, and try again while the engine's own 15 s for that run out.

    A task that starts waits 30 s for each peer's gossip, which is sent to the stale address, and holds its network's lock
    meanwhile (libnetwork/networkdb/cluster.go, bulkSyncNode).
    """
    deadline = time.monotonic() + timeout
    while (done := run(*DOCKER, "swarm", "leave", timeout=timeout)).returncode != 0:
        if "deadline exceeded" not in done.stderr or time.monotonic() > deadline:
            raise SystemExit(f"docker swarm leave: {done.stderr.strip()}")
        time.sleep(1)
    # A network that outlives the leave would keep the stale address. One that an own container uses never goes.
    while time.monotonic() < deadline and run(*DOCKER, "network", "ls", "-qf", "scope=swarm").stdout.strip():
        time.sleep(1)


def main(args: dict[str, Any]) -> None:
    """See the module."""
    folder = Path(args["root"], "swarm", "certificates")
    if args.get("forget"):
        shutil.rmtree(folder, ignore_errors=True)
        return
    kept = {file: file.read_bytes() for file in folder.iterdir()}
    leave(args["timeout"])
    os.umask(0o077)
    folder.mkdir(parents=True, exist_ok=True)
    for file, content in kept.items():
        file.write_bytes(content)
