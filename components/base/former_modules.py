"""The released import paths of the modules that have moved. They work at run time; type checkers do not see them."""

from __future__ import annotations

PACKAGE = "proxmox_swarm.components"
#: The present path of each module, by its former path. Both are relative to ``PACKAGE``.
MOVED = {
    "cluster_nodes": "nodes.cluster_nodes",
    "declared": "stack_config",
    "deployment": "planning.deployment",
    "effects": "base.effects",
    "established": "planning.last_up",
    "former_names": "base.former_names",
    "last_up": "planning.last_up",
    "machines.proxmox.virtual_machine": "virtual_machine",
    "member_group": "nodes.member_group",
    "node": "nodes.node",
    "offline_node": "nodes.offline_node",
    "order": "nodes.order",
    "outputs": "planning.outputs",
    "phases": "planning.phases",
    "preflight": "planning.preflight",
    "sequence": "nodes.sequence",
}


def present_name(name: str) -> str:
    """Return the import path of the module that had this path, or "" if no module had it."""
    former = name.removeprefix(f"{PACKAGE}.")
    return f"{PACKAGE}.{MOVED[former]}" if former != name and former in MOVED else ""
