"""Prepare a mounted USB stick for enrollment. The script in on_host defines the file format."""

from __future__ import annotations

import os
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.enroll.on_host import enroll as script
from proxmox_swarm.swarm.cluster.tokens import join_token
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.managers import Swarm

TIMEOUT = 30.0


def require_unused(folder: Path) -> None:
    """Raise CommandError if the path is not a directory, or the stick already contains a swarm or a symbolic link."""
    if not folder.is_dir():
        raise CommandError(
            f"{folder} is not a folder. Mount the stick and specify its mount point; this command does not format it"
        )
    if (tokens := (folder / script.SWARM).parent).is_symlink():
        raise CommandError(f"{tokens} is a link, which hosts do not follow. Delete it, then run this command again")
    if os.path.lexists(folder / script.SWARM):
        raise CommandError(f"the stick already contains a swarm. To start over, delete {folder / script.SWARM}")


def for_new_swarm(folder: Path, key: bytes, managers: int) -> None:
    """Prepare a stick with which the first host initializes a new swarm. Raises CommandError, OSError."""
    require_unused(folder)
    (folder / script.SWARM).parent.mkdir(mode=0o700, exist_ok=True)
    script.store(folder, script.PLAN, key, {"managers": managers, "start": True})


def for_swarm(folder: Path, key: bytes, swarm: Swarm, managers: int | None) -> int:
    """Prepare a stick that joins hosts to a running swarm, as managers until the swarm has ``managers`` of them.

    Returns the number of hosts that will become managers. Raises CommandError, OperationError, OSError.
    """
    require_unused(folder)
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine
    addresses = sorted(node.raft_address for node in nodes.list_nodes(engine, deadline) if node.in_raft)
    tokens = {role: join_token(engine, role, deadline) for role in ("worker", "manager")}
    manager_count = managers or len(addresses)
    plan = {"managers": manager_count, "start": False}
    details = {"caDigest": tokens["worker"].split("-")[-2], "managers": addresses, "tokens": tokens}
    try:
        script.store(folder, script.PLAN, key, plan)
        script.record(folder, key, plan, details)
    except script.Failed as error:
        raise CommandError(str(error)) from None
    return max(manager_count - len(addresses), 0)
