"""What a run that was killed leaves in state and on Proxmox VE: a lock, operations it never finished, half-made machines."""

from __future__ import annotations

from typing import Any

from proxmox_swarm.runner.lock import refusal
from proxmox_swarm.runner.sessions import alive
from proxmox_swarm.runner.stack import Stack


def release_lock(stack: Stack) -> bool:
    """Cancel the stack's locks when the processes that took them are dead; refuse while one lives. Whether there were any."""
    locks = stack.locks()
    for lock in locks:
        if not lock.is_here or alive(lock.pid):
            raise refusal(stack.name, lock)
    if locks:
        stack.run("cancel", "--yes")  # takes away all of them
    return bool(locks)


def unfinished(state: dict[str, Any]) -> list[str]:
    """The URNs of operations that the state still calls pending."""
    pending: list[dict[str, Any]] = state.get("pending_operations") or []
    return [operation["resource"]["urn"] for operation in pending]
