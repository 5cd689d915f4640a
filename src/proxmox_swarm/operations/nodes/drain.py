"""``drain`` and ``undrain``: move the tasks off a node for maintenance, and end the maintenance."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.inventory import brief, read_inventory
from proxmox_swarm.settings import schema
from proxmox_swarm.swarm.membership import manual_drain


def drain(stack: str, project: Path, node: str, reason: str, say: Callable[[str], None]) -> None:
    """Drain a node and wait for its tasks to move. First name the services that will wait or lose data.

    Raises CommandError, OperationError.
    """
    if not reason.strip():
        raise CommandError("--reason must not be empty. For example: --reason 'new power supply'")
    nodes = read_inventory(stack, project, needs_settings=False)
    target = nodes.target(node)
    if nodes.settings_error:
        say(f"warning: cannot read the settings, so the default drain timeout applies: {brief(nodes.settings_error)}")
    timeout = (schema.Deadlines() if nodes.settings_error else nodes.settings.deadlines).drain
    manual_drain.drain(nodes.swarm, target, reason.strip(), timeout=timeout, report=lambda one: say(str(one)))


def undrain(stack: str, project: Path, node: str) -> str | None:
    """Restore a node's declared availability. Return the reason for the drain, or None if the node was not drained."""
    nodes = read_inventory(stack, project, needs_settings=False)
    target = nodes.target(node)
    return manual_drain.undrain(nodes.swarm, target, nodes.nodes[node].availability)
