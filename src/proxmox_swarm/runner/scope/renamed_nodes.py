"""Apply ``renamedFrom``: rename a node in the state, so that Pulumi keeps its machine and its data disk.

A Pulumi alias is not enough: the old name is also in the recorded values that providers use to reach a node and to
count managers.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components.machines.proxmox import identities
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State


def pending_renames(settings: Settings, state: State) -> dict[str, str]:
    """Return the new name of each node that the state still has under its old name. Raises CommandError."""
    renames = identities.renames(settings, state.claims)
    if renames and state.pending:  # writing the state would drop the pending operations
        refresh = hints.command(settings.stack, "refresh")
        raise CommandError(f"{', '.join(renames)} cannot be renamed: the last run was killed. Run `{refresh}` first")
    return renames


def conflicts(settings: Settings, state: State) -> list[str]:
    """Return the conflicts between the identities of declared and recorded nodes."""
    return list(identities.conflicts(settings, state.claims, state.vm_hosts))


def require_no_conflict(settings: Settings, state: State) -> None:
    """Raise CommandError for identity conflicts now, before the user is asked to delete a node."""
    if problems := conflicts(settings, state):
        raise CommandError("\n".join(f"{problem}. Nothing was changed" for problem in problems))


def record_renames(state: State, names: Mapping[str, str]) -> bool:
    """Record the nodes' new ``names`` in a state. Returns whether there were any."""
    if not names:
        return False
    urns: dict[str, str] = {}
    for resource in state.resources:
        name = resource.name
        old = name if resource.type == Kind.VIRTUAL_MACHINE else resource.node or ""
        if old not in names or not resource.in_cluster:
            continue
        if name in (old, holder_name(old)) or name.startswith(f"{old}:"):
            urns[resource.urn] = resource.urn.renamed(names[old] + name.removeprefix(old))
    for resource in state.resources:
        if resource.is_dynamic or resource.type == Kind.ROOT:
            for values in resource.sides:
                _rename_in(values, names, own=resource.urn in urns)
        if resource.type == Kind.ROOT:
            for node in resource.outputs.get("nodes") or []:
                node["name"] = names.get(node["name"], node["name"])
    state.replace_urns(urns)
    return True


def _rename_in(value: Any, names: Mapping[str, str], *, own: bool = False) -> None:
    """Rename nodes in SSH targets, and with ``own`` the top-level ``node``. A label or variable named `node` is kept."""
    if isinstance(value, dict):
        if (own or "host_key" in value) and isinstance(value.get("node"), str):
            value["node"] = names.get(value["node"], value["node"])
        value = list(value.values())
    for inner in value if isinstance(value, list) else ():
        _rename_in(inner, names)
