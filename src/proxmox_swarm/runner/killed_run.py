"""Release the lock that a killed run leaves behind."""

from __future__ import annotations

from proxmox_swarm.runner.lock import locked_error
from proxmox_swarm.runner.sessions import is_pulumi_process
from proxmox_swarm.runner.stack import Stack


def release_lock(stack: Stack) -> bool:
    """Release the stack's stale locks, and return whether there were any. Raises CommandError if a lock may be in use."""
    locks = stack.locks()
    for lock in locks:
        if not lock.is_here or is_pulumi_process(lock.pid):
            raise locked_error(stack.name, lock)
    if locks:
        stack.run("cancel", "--yes")  # removes all locks
    return bool(locks)
