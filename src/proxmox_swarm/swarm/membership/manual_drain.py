"""Manual drains. A node that a user drained stays drained, regardless of the settings, until it is undrained.

The reason is stored in a node label, so every operator and every ``up`` sees it, on any workstation.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.membership.drain import drain as drain_node
from proxmox_swarm.swarm.membership.drain import prepare
from proxmox_swarm.swarm.membership.drain_forecast import Affected
from proxmox_swarm.swarm.services.one_writer import Writer, to_log
from proxmox_swarm.swarm.services.rollout.data_health import MANUAL_DRAIN

LABEL = MANUAL_DRAIN
TIMEOUT = 30.0


def reason_of(node: Node) -> str | None:
    """Return the reason for the node's manual drain, or None if it is not drained manually."""
    return node.labels.get(LABEL)


def drain(
    swarm: Swarm, target: Target, reason: str, *, timeout: float, report: Callable[[Affected], None] | None = None
) -> None:
    """Drain the node at ``target`` immediately, record the reason, and wait until its tasks have stopped.

    ``report`` first receives each service that will wait for the node, or will start without its data.
    Raises DrainTimeout, NoManager, and SwarmError if the node cannot be identified.
    """
    manager, node = _find_node(swarm, target)
    prepare(swarm, manager.engine, node, target, report)

    def mark(current: Node) -> Node:
        return current.changed(labels={**current.labels, LABEL: reason}, availability="drain")

    drain_node(swarm.access, manager.engine, node, target, swarm.id, timeout, mark, careful=False)


def undrain(swarm: Swarm, target: Target, availability: str) -> str | None:
    """End a manual drain and set ``availability``. Return the drain's reason, or None if there was no manual drain.

    Raises NoManager, and SwarmError if the node at ``target`` cannot be identified.
    """
    manager, node = _find_node(swarm, target)
    reason = reason_of(node)
    if reason is None:
        return None

    def clear(current: Node) -> Node:
        labels = {key: value for key, value in current.labels.items() if key != LABEL}
        return current.changed(labels=labels, availability=availability)

    Writer(manager.engine, swarm.deadline(TIMEOUT), to_log).wait_on_node(node.id)
    nodes.edit(manager.engine, node.id, clear, swarm.deadline(TIMEOUT))
    return reason


def _find_node(swarm: Swarm, target: Target) -> tuple[Manager, Node]:
    deadline = swarm.deadline(TIMEOUT)
    manager = swarm.manager(deadline)
    all_nodes = nodes.list_nodes(manager.engine, deadline)
    matching = [node for node in all_nodes if nodes.belongs_to(node, target)]
    local = get_local_swarm_info(swarm.access, target)
    if local is not None and local.state in ("active", "inactive"):
        # Other node objects at this address are stale, and draining them would have no effect.
        node = nodes.find(all_nodes, local.node_id)
        if node is not None and nodes.identity_owner(all_nodes, local, "", target=target) is None:
            return manager, node
        problem = f"has the identity of another node, {local.node_id}" if local.node_id else "is in no swarm"
        cause = f"the node's engine {problem}; nodes that {manager.target} lists at that address: {_describe(matching)}"
    else:
        # The engine reports no node id. If several nodes have this address, only heartbeats can identify the right one.
        candidates = matching if len(matching) == 1 else [node for node in matching if node.is_ready]
        if len(candidates) == 1:
            return manager, candidates[0]
        problem = "does not respond" if local is None else f"is in state {local.state}"
        cause = f"the node's engine {problem}, and {manager.target} lists {_describe(matching)} at that address"
    raise SwarmError(
        "looking up the node in the swarm",
        target=str(target),
        cause=cause,
        hint="Run `up` first: it joins the node, and removes stale nodes of earlier machines. Nothing was changed.",
    )


def _describe(found: Sequence[Node]) -> str:
    return ", ".join(f"{node.id} ({node.state})" for node in found) or "none"
