"""``proxmox-swarm drain`` and ``undrain``: run where the nodes can be reached, for the lab inside ``lab exec``."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.stack_nodes import stack_nodes
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import manual_drain


def drain(stack: str, project: Path, node: str, reason: str, say: Callable[[str], None]) -> None:
    """Drain a declared node by hand and wait for its tasks; services that leave data there are told before.

    Raises CommandError, OperationError.
    """
    if not reason.strip():
        raise CommandError("say why, for whoever meets it at night: --reason 'new power supply'")
    nodes = stack_nodes(stack, project)
    target, timeout = nodes.target(node), nodes.settings.deadlines.drain
    for service, volumes in manual_drain.volumes_left(Swarm(nodes.managers, nodes.cluster_id), target).items():
        say(
            f"{service} will start on another node, with an empty volume {', '.join(volumes)}: its data stays on {node}"
        )
    manual_drain.drain(Swarm(nodes.managers, nodes.cluster_id), target, reason.strip(), timeout=timeout)


def undrain(stack: str, project: Path, node: str) -> str | None:
    """Give a node its declared availability again; the reason it was drained for, None if it was not."""
    nodes = stack_nodes(stack, project)
    target = nodes.target(node)
    return manual_drain.undrain(
        Swarm(nodes.managers, nodes.cluster_id), target, nodes.settings.nodes[node].availability
    )
