"""Detect requested rebuilds in a stack's state, and roll back abandoned ones."""

from __future__ import annotations

from collections.abc import Collection

from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Resource, State
from proxmox_swarm.state.rebuilds import abandoned, digest_in


def would_delete_vm(settings: Settings, state: State, excluded: Collection[str]) -> bool:
    """Return whether the settings rebuild or remove a VM. Returns False if an unfinished rebuild already deleted one."""
    skipped = {name for name in excluded if name in settings.nodes}
    vms = [vm for vm in state.own_vms if vm.node not in skipped]
    if any(vm.pending_replacement for vm in vms):
        return False
    datastores = {name: node.datastore for name, node in state.outputs.nodes.items()}
    for vm in vms:
        node = settings.vms.get(str(vm.node))
        if node is None or (not vm.is_node and node.data is None):
            return True
        if vm.is_node and (
            vm.trigger not in ("", rebuild.trigger(settings, node))
            or vm.vm_id != node.vm_id
            or datastores.get(node.name) not in (None, str(node.datastore))
        ):
            return True
    return False


def roll_back(settings: Settings, state: State, excluded: Collection[str], unused: list[tuple[str, str]]) -> bool:
    """Record the first-boot file that each VM really uses, if the settings have changed since a failed rebuild.

    Pulumi has marked that file for deletion, and would delete it even after uploading it again. The node's other files
    are removed from the state and appended to ``unused`` as (host, id). Returns whether the state was changed.
    """
    changed = False
    obsolete: set[Resource] = set()
    for found in abandoned(settings, state):
        first_boot, built, used = found.first_boot, found.vm.build, found.used_file
        if found.node in excluded or built is None or used is None or not (digest := digest_in(used.id)):
            continue
        unused += [(str(file.host), file.id) for file in found.files if file.id != used.id]
        found.newest_file.restore(used)
        obsolete |= {*found.files} - {found.newest_file}
        # Restore the user-data too. Rendering it again could give a different text, which would replace the VM.
        first_boot.inputs["generation"] = built.generation
        first_boot.outputs.update(
            generation=built.generation, digest=digest, user_data=used.outputs["sourceRaw"]["data"]
        )
        # Restore its SSH keys too. Otherwise a key that was revoked together with the rebuild would stay in the file.
        if (host := state.hosts.get(found.node)) and (keys := host.inputs.get("first_keys")):
            first_boot.outputs["keys"] = keys
        changed = True
    state.remove(lambda resource: resource in obsolete)
    return changed
