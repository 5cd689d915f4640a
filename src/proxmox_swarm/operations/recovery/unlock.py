"""``unlock``: unlock the locked managers."""

from __future__ import annotations

from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.swarm.cluster import autolock

KEYS = ("unlockKey", "previousUnlockKey")


def unlock(stack: str, project: Path, key: str | None) -> list[str]:
    """Unlock the locked managers with ``key``, or with the keys in the stack's outputs. Return the managers' names.

    Raises CommandError, and SwarmLocked if no key works.
    """
    if key == "":
        raise CommandError("--key-from-stdin is set, but standard input has no unlock key")
    swarm = read_inventory(stack, project, needs_settings=False).swarm
    return autolock.unlock_managers(swarm, unlock_keys(stack, project, key))


def unlock_keys(stack: str, project: Path, given: str | None) -> list[str]:
    """Return the key that the user gave, or else the stack's current and previous key, each "" if there is none."""
    if given is not None:
        return [given]
    outputs = open_stack(stack, project).outputs(secrets=True)
    return [str(outputs.get(name) or "") for name in KEYS]
