"""Release the lock that a killed run leaves behind."""

from __future__ import annotations

from proxmox_swarm.runner.stack import Stack


def release_lock(stack: Stack) -> bool:
    """Release the stack's stale locks, and return whether there were any. Raises Locked if a lock may be in use."""
    if locks := stack.stale_locks():
        stack.run("cancel", "--yes")  # removes all locks
    return bool(locks)
