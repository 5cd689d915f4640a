"""Make a worker leave its swarm and keep its certificate, so that its next join is as the same node.

``args``: ``root`` of dockerd's data; with ``forget``, only delete the certificate that was kept.

A leave empties the swarm folder and tells the managers nothing (moby 28, daemon/cluster/swarm.go, Leave). A join asks for
a certificate only if that folder has none (swarmkit node/node.go, loadSecurityConfig).
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import must


def main(args: dict[str, Any]) -> None:
    """See the module."""
    folder = Path(args["root"], "swarm", "certificates")
    if args.get("forget"):
        shutil.rmtree(folder, ignore_errors=True)
        return
    kept = {file: file.read_bytes() for file in folder.iterdir()}
    must("docker", "--host", "unix:///var/run/docker.sock", "swarm", "leave")
    os.umask(0o077)
    folder.mkdir(parents=True, exist_ok=True)
    for file, content in kept.items():
        file.write_bytes(content)
