"""A node that a person drained, for a reason: it stays drained whatever is declared, until that person ends it.

The reason is a label on the node itself, so every operator and every ``up`` sees it, from wherever it runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import get_local_swarm_info
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.engine.tasks import unfinished_tasks
from proxmox_swarm.swarm.membership.drain import drain as drain_node
from proxmox_swarm.swarm.services.local_volumes import left_behind
from proxmox_swarm.swarm.services.placement import takes_tasks

LABEL = "proxmox-swarm.drained"
TIMEOUT = 30.0


def reason_of(node: Json) -> str | None:
    """Why this node was drained by hand; None where it was not."""
    return nodes.labels_of(node).get(LABEL)


def volumes_left(swarm: Swarm, target: Target) -> dict[str, list[str]]:
    """The services at work on the node that will start on another one without their data, and the volumes it is in.

    Raises as :func:`drain` does, and EngineError.
    """
    manager, node = _node(swarm, target)
    limit = swarm.deadline(TIMEOUT)
    here = {task.get("ServiceID") for task in unfinished_tasks(manager.engine, node["ID"], limit)}
    others = [other for other in nodes.list_nodes(manager.engine, limit) if other["ID"] != node["ID"]]
    found = {}
    for service in persist(manager.engine.services, limit):
        spec = service["Spec"]
        if service["ID"] in here:
            found[spec["Name"]] = left_behind(spec, [node, *(other for other in others if takes_tasks(spec, other))])
    return {name: volumes for name, volumes in sorted(found.items()) if volumes}


def drain(swarm: Swarm, target: Target, reason: str, *, timeout: float) -> None:
    """Drain the node that the engine at ``target`` is, at once, and wait until its tasks have ended.

    Raises DrainTimeout, NoManager, and SwarmError if the node cannot be identified.
    """
    manager, node = _node(swarm, target)

    def mark(node_spec: dict[str, Any]) -> None:
        node_spec["Labels"] = {**(node_spec.get("Labels") or {}), LABEL: reason}
        node_spec["Availability"] = "drain"

    drain_node(swarm.access, manager.engine, node, target, swarm.id, timeout, mark, careful=False)


def undrain(swarm: Swarm, target: Target, availability: str) -> str | None:
    """End a drain by hand: the node gets ``availability`` again. Returns the reason it had, None when there was none.

    Raises NoManager, and SwarmError if the node at ``target`` cannot be identified.
    """
    manager, node = _node(swarm, target)
    reason = reason_of(node)
    if reason is None:
        return None

    def clear(node_spec: dict[str, Any]) -> None:
        node_spec["Labels"] = {k: v for k, v in (node_spec.get("Labels") or {}).items() if k != LABEL}
        node_spec["Availability"] = availability

    nodes.update(manager.engine, node["ID"], clear, swarm.deadline(TIMEOUT))
    return reason


def _node(swarm: Swarm, target: Target) -> tuple[Manager, Json]:
    limit = swarm.deadline(TIMEOUT)
    manager = swarm.manager(limit)
    everyone = nodes.list_nodes(manager.engine, limit)
    here = [node for node in everyone if nodes.belongs_to(node, target)]
    local = get_local_swarm_info(swarm.access, target)
    if local is not None and local.state in ("active", "inactive"):
        # What else is at its address an earlier machine has left behind: drained, it would change nothing.
        node = nodes.find(everyone, local.node_id)
        if node is not None and nodes.identity_owner(everyone, local, "", target=target) is None:
            return manager, node
        of = f"has the identity of another node, {local.node_id}" if local.node_id else "is in no swarm"
        cause = f"its engine {of}; nodes that {manager.target} lists at that address: {_named(here)}"
    else:
        # Its engine does not say which node it is. Without heartbeats it could be any of several.
        possible = here if len(here) == 1 else [node for node in here if nodes.is_ready(node)]
        if len(possible) == 1:
            return manager, possible[0]
        said = "does not answer" if local is None else f"is in state {local.state}"
        cause = f"its engine {said}, and {manager.target} lists {_named(here)} at that address"
    raise SwarmError(
        "looking up the node in the swarm",
        target=str(target),
        cause=cause,
        hint="Run `up` first: it joins the node, and removes stale nodes of earlier machines. Nothing was changed.",
    )


def _named(found: Sequence[Json]) -> str:
    return ", ".join(f"{node['ID']} ({nodes.state_of(node)})" for node in found) or "none"
