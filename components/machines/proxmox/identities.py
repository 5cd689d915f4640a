"""Match declared nodes to the VMs in the state. The VM ID identifies a node, because its name can change."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping

from proxmox_swarm.common.plural import form
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state.machines import RecordedClaim

#: The claim of each node, as in ``State.claims``.
Claims = Mapping[str, RecordedClaim]


def renames(settings: Settings, claims: Claims) -> dict[str, str]:
    """Return the new name of each node that has ``renamedFrom`` and is still in the state under an old name, by old name."""
    owners = {claim.vm_ids[0]: name for name, claim in claims.items() if claim.vm_ids}
    found = {}
    for name, node in settings.vms.items():
        old = owners.get(node.vm_id)
        # After a second rename, renamedFrom may still be the first name.
        if node.renamed_from and name not in claims and old and (old == node.renamed_from or old not in settings.vms):
            found[old] = name
    return found


def conflicts(settings: Settings, claims: Claims, machines: Container[str]) -> Iterator[str]:
    """Yield a problem for each node that uses the VM ID or address of another recorded VM. Pulumi deletes that VM last."""
    owners = {
        label: name
        for name, claim in claims.items()
        if name in machines
        for label in (*map(_label, claim.vm_ids), *map(_label, claim.addresses))
    }
    for name, node in settings.vms.items():
        old = node.renamed_from
        if old and old in claims and old not in settings.vms and name not in claims:
            yield (
                f"{name} is renamed from {old}, which is VM {claims[old].vm_ids[0]}, but has id {node.vm_id}. "
                "Keep the old id in the `up` that renames the node"
            )
            continue
        requested: list[int | str] = [
            node.vm_id,
            *([node.data.holder_id] if node.data else []),
            *(nic.address for nic in node.nics),
        ]
        taken: dict[str, list[str]] = {}
        for label in map(_label, requested):
            if owners.get(label, name) != name:
                taken.setdefault(owners[label], []).append(label)
        for other, labels in taken.items():
            is_rename = other not in settings.vms and name not in claims
            yield f"{name} uses {' and '.join(labels)} of {other}. " + (
                _rename_hint(node, other, claims[other])
                if is_rename
                else f"Change or remove {other} with one `up`, then assign the {form(labels, 'value')} to {name} "
                "with the next"
            )


def _rename_hint(node: Node, old: str, claim: RecordedClaim) -> str:
    vm_id = claim.vm_ids[0]
    keep = "" if vm_id == node.vm_id else f" and `id: {vm_id}`"
    return (
        f"To rename {old} and keep its VM, data disk and volumes, set `renamedFrom: {old}`{keep} on {node.name}. "
        f"To replace {old} with an empty VM, remove it with one `up`, and add {node.name} with the next"
    )


def _label(value: int | str) -> str:
    return f"address {value}" if isinstance(value, str) else f"VM id {value}"
