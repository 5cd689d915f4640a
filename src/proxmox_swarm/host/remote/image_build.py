"""Build an image with BuildKit. The context follows the arguments on stdin, as a compressed tar archive.

``args``: ``image``, the text of the ``dockerfile``, ``options`` for ``docker build``, ``secrets`` in base64 by ID, the
``auths`` of Docker's config.json, and ``timeout``. Result: the builder's exit ``code``, and its ``log`` if it failed.
"""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.engine import dockerd

LOG_BYTES = 1 << 20


def need_buildx(timeout: float) -> None:
    """Install BuildKit's client from the same source as the engine, unless the node has it."""
    if run("docker", "buildx", "version", timeout=60).returncode == 0:
        return
    if (manager := packages.find(timeout)) is None:
        raise SystemExit(f"docker buildx is missing, and cannot be installed on {packages.system_name()}. Install it")
    name = "docker-buildx-plugin" if manager.owner(dockerd() or "")[:1] == ["docker-ce"] else "docker-buildx"
    manager.refresh()
    with undo.notes(undo.HOST) as notes:
        if notes.get("engine"):  # The engine is removed with the node, and so is this package.
            notes["engine"] = [*notes["engine"], name]
    manager.install([name])


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Unpack the context, and build it. Secrets and logins are written only to memory."""
    os.umask(0o022)
    with (
        tempfile.TemporaryDirectory(prefix="proxmox-swarm-build-", dir="/var/tmp") as on_disk,
        tempfile.TemporaryDirectory(prefix="proxmox-swarm-build-", dir="/run") as in_memory,
    ):
        context, private = Path(on_disk, "context"), Path(in_memory)
        context.mkdir()
        # BuildKit takes a file with the same size and time for unchanged, so the files get the current time.
        subprocess.run(["tar", "-xzmC", context], input=sys.stdin.buffer.read(), check=True)
        need_buildx(args["timeout"])
        os.umask(0o077)
        (private / "Dockerfile").write_bytes(args["dockerfile"].encode())
        (private / "Dockerfile.dockerignore").write_text("# The context is already filtered.\n")
        (private / "config.json").write_text(json.dumps({"auths": args["auths"]}))
        command = ["docker", "--config", in_memory, "buildx", "build", "--progress=plain", *args["options"]]
        for index, (name, value) in enumerate(args["secrets"].items()):
            (private / str(index)).write_bytes(base64.b64decode(value))
            quoted = name.replace('"', '""')  # the option is a line of CSV
            command.append(f'--secret="id={quoted}",src={private / str(index)}')
        command += [f"--tag={args['image']}", f"--file={private / 'Dockerfile'}", str(context)]
        done = subprocess.run(
            ["timeout", "--verbose", str(args["timeout"]), *command],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
    return {"code": done.returncode, "log": done.stdout[-LOG_BYTES:].decode(errors="replace") * bool(done.returncode)}
