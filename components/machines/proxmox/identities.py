"""Which recorded machine a declared node is. The VM id decides; the name can change."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from typing import Any

from proxmox_swarm.settings.model import Node, Settings

#: The outputs of each recorded ``Claim``, by node.
Claims = Mapping[str, Mapping[str, Any]]


def renames(settings: Settings, claims: Claims) -> dict[str, str]:
    """The new name of each node that has ``renamedFrom`` and is still recorded under another name, by that name."""
    owners = {int(claim["vm_ids"][0]): name for name, claim in claims.items() if claim.get("vm_ids")}
    found = {}
    for name, node in settings.vms.items():
        old = owners.get(node.vm_id)
        # After a second rename, renamedFrom may still be the first name.
        if node.renamed_from and name not in claims and old and (old == node.renamed_from or old not in settings.vms):
            found[old] = name
    return found


def conflicts(settings: Settings, claims: Claims, machines: Container[str]) -> Iterator[str]:
    """Nodes that want the id or address of another recorded machine. Pulumi creates first, and deletes last."""
    holders = {
        _label(held): name
        for name, claim in claims.items()
        if name in machines
        for held in (*claim.get("vm_ids", ()), *claim.get("addresses", ()))
    }
    for name, node in settings.vms.items():
        old = node.renamed_from
        if old and old in claims and old not in settings.vms and name not in claims:
            yield (
                f"{name} is renamed from {old}, which is VM {int(claims[old]['vm_ids'][0])}, but has id {node.vm_id}. "
                "Keep the id in the `up` that renames it"
            )
            continue
        wanted: list[int | str] = [
            node.vm_id,
            *([node.data.holder_id] if node.data else []),
            *(nic.address for nic in node.nics),
        ]
        taken: dict[str, list[str]] = {}
        for label in map(_label, wanted):
            if holders.get(label, name) != name:
                taken.setdefault(holders[label], []).append(label)
        for other, labels in taken.items():
            is_rename = other not in settings.vms and name not in claims
            yield f"{name} has {' and '.join(labels)} of {other}. " + (
                _rename(node, other, claims[other])
                if is_rename
                else f"Change or remove {other} with one `up`, and give {name} what is free with the next"
            )


def _rename(node: Node, old: str, claim: Mapping[str, Any]) -> str:
    vm_id = int(claim["vm_ids"][0])
    keep = "" if vm_id == node.vm_id else f" and `id: {vm_id}`"
    return (
        f"To rename {old} and keep its machine, data disk and volumes, write `renamedFrom: {old}`{keep} at {node.name}. "
        f"To replace it with an empty machine, remove {old} with one `up`, and add {node.name} with the next"
    )


def _label(held: float | str) -> str:
    return f"address {held}" if isinstance(held, str) else f"VM id {int(held)}"
