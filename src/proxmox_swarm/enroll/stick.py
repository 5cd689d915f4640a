"""Prepare a mounted USB stick. The host's script defines the format of its files."""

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
    """Refuse a path that is not a folder, and a stick that holds a swarm or a link. Raises CommandError."""
    if not folder.is_dir():
        raise CommandError(f"{folder} is not a folder. Mount the stick and name its top folder; nothing is formatted")
    if (tokens := (folder / script.SWARM).parent).is_symlink():
        raise CommandError(f"{tokens} is a link, which hosts do not follow. Delete it, then run this again")
    if os.path.lexists(folder / script.SWARM):
        raise CommandError(f"the stick holds a swarm already. To start afresh, delete {folder / script.SWARM}")


def for_new_swarm(folder: Path, key: bytes, managers: int) -> None:
    """Let the first host start a swarm. Raises CommandError, OSError."""
    require_unused(folder)
    (folder / script.SWARM).parent.mkdir(mode=0o700, exist_ok=True)
    script.store(folder, script.PLAN, key, {"managers": managers, "start": True})


def for_swarm(folder: Path, key: bytes, swarm: Swarm, managers: int | None) -> int:
    """Let hosts join a running swarm, as managers until it has ``managers``. Returns how many will become managers.

    Raises CommandError, OperationError, OSError.
    """
    require_unused(folder)
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine
    addresses = sorted(node["ManagerStatus"]["Addr"] for node in nodes.list_nodes(engine, limit) if nodes.in_raft(node))
    tokens = {role: join_token(engine, role, limit) for role in ("worker", "manager")}
    wanted = managers or len(addresses)
    plan = {"managers": wanted, "start": False}
    found = {"caDigest": tokens["worker"].split("-")[-2], "managers": addresses, "tokens": tokens}
    try:
        script.store(folder, script.PLAN, key, plan)
        script.record(folder, key, plan, found)
    except script.Failed as error:
        raise CommandError(str(error)) from None
    return max(wanted - len(addresses), 0)
