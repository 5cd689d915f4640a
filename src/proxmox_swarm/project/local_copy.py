"""Keep a local copy of what `up` deployed, for when the state is unreadable.

The copy contains names, addresses and public host keys, but no secrets.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from pydantic import TypeAdapter

from proxmox_swarm.common import atomic
from proxmox_swarm.runner.run import run_folder
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state.deployed import Deployed


def save(stack: str, project: Path, deployed: Deployed | None) -> None:
    """Write the local copy, or remove it if ``deployed`` is None. Errors, such as a read-only home, are ignored."""
    file = _path(stack, project)
    with suppress(OSError):
        if deployed is None:
            file.unlink(missing_ok=True)
            return
        file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        atomic.write(file, TypeAdapter(Deployed).dump_json(deployed), mode=atomic.PRIVATE, durable=False)


def read(stack: str, project: Path) -> tuple[Deployed, float] | None:
    """Return the local copy and its modification time as a Unix timestamp, or None if there is no valid copy."""
    file = _path(stack, project)
    try:
        return TypeAdapter(Deployed).validate_json(file.read_bytes()), file.stat().st_mtime
    except (OSError, ValueError):
        return None


def _path(stack: str, project: Path) -> Path:
    return run_folder(Stack(stack, project, {})) / "deployed.json"
