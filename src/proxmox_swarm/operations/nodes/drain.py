"""``drain`` and ``undrain``: move the tasks off a node for maintenance, and end the maintenance."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.stack_nodes import stack_nodes
from proxmox_swarm.swarm.membership import manual_drain


def drain(stack: str, project: Path, node: str, reason: str, say: Callable[[str], None]) -> None:
    """Drain a node and wait for its tasks to move. First name the services that will wait or lose data.

    Raises CommandError, OperationError.
    """
    if not reason.strip():
        raise CommandError("--reason must not be empty. For example: --reason 'new power supply'")
    nodes = stack_nodes(stack, project)
    target, timeout = nodes.target(node), nodes.settings.deadlines.drain
    manual_drain.drain(nodes.swarm, target, reason.strip(), timeout=timeout, report=lambda one: say(str(one)))


def undrain(stack: str, project: Path, node: str) -> str | None:
    """Restore a node's declared availability. Return the reason for the drain, or None if the node was not drained."""
    nodes = stack_nodes(stack, project)
    target = nodes.target(node)
    return manual_drain.undrain(nodes.swarm, target, nodes.settings.nodes[node].availability)
