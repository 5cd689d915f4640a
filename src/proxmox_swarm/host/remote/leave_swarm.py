"""Make a worker leave its swarm but keep its certificate, so that it rejoins as the same node.

``args``: ``root`` (dockerd's data root) and the ``timeout`` for leaving. With ``forget``, only delete the kept certificate.

Leaving empties the swarm directory and does not notify the managers (moby 28, daemon/cluster/swarm.go, Leave). Joining
requests a certificate only if that directory has none (swarmkit node/node.go, loadSecurityConfig).
"""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.files import write
from proxmox_swarm.host.remote.shared.polling import attempts

DOCKER = ("docker", "--host", "unix:///var/run/docker.sock")


def leave(timeout: float) -> None:
    """Leave the swarm, and retry whenever the engine's own timeout of 15 s expires.

    A starting task can block the leave: it holds its network's lock while it waits 30 s for each peer's gossip, which is
    sent to the stale address (libnetwork/networkdb/cluster.go, bulkSyncNode).
    """
    deadline = time.monotonic() + timeout
    for _ in attempts(timeout, 1):
        done = run(*DOCKER, "swarm", "leave", timeout=timeout)
        if done.returncode == 0 or "deadline exceeded" not in done.stderr:
            break
    if done.returncode != 0:
        raise SystemExit(f"docker swarm leave: {done.stderr.strip()}")
    # A remaining swarm network would keep the stale address. A network that a standalone container uses is never removed.
    for _ in attempts(deadline - time.monotonic(), 1):
        if not run(*DOCKER, "network", "ls", "-qf", "scope=swarm").stdout.strip():
            return


def main(args: dict[str, Any]) -> None:
    """Leave the swarm and restore the certificate or, with ``forget``, delete the certificate."""
    folder = Path(args["root"], "swarm", "certificates")
    if args.get("forget"):
        shutil.rmtree(folder, ignore_errors=True)
        return
    kept = {file: file.read_bytes() for file in folder.iterdir()}
    leave(args["timeout"])
    os.umask(0o077)
    folder.mkdir(parents=True, exist_ok=True)
    for file, content in kept.items():
        write(file, content.decode(errors="surrogateescape"), 0o600)
