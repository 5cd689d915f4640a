"""Predict a rebuild from the outputs in the state, because a program cannot read the recorded replacement trigger."""

from __future__ import annotations

from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.rebuilds import boots_with


def reasons(settings: Settings, node: Node, recorded: State) -> list[str]:
    """Return the changed settings that replace a recorded VM, also after a run that stopped before it reached the VM.

    Manual changes that `up` corrects in place do not count. ``HostState`` checks any rebuild that is not predicted.
    """
    name, vm = node.name, recorded.vms[node.name]
    first_boot, snippet = recorded.first_boots.get(name), recorded.snippets.get(name)
    if node.adopted or first_boot is None:
        return [] if node.adopted else ["generation"]
    last, claim = recorded.outputs.nodes.get(name), recorded.claims.get(name)
    file, actual, claimed = vm.first_boot_file, vm.addresses, claim.addresses if claim else None
    boot_datastore = vm.disks[0].datastore if vm.disks else None
    changed = {
        "generation": first_boot.generation != node.generation or not boots_with(vm, first_boot),
        "image": vm.image and settings.proxmox.image.sha512[:12] not in vm.image,
        "host": (snippet and snippet.host != node.host)
        or (last and last.host and node.host not in (last.host, vm.current_host)),
        "id": vm.vm_id != node.vm_id,
        "datastore": last and last.datastore and node.datastore not in (last.datastore, boot_datastore),
        "snippets storage": file and file.partition(":")[0] != settings.proxmox.hosts[node.host].snippets,
        "address": actual != [f"{nic.address}/{nic.prefix}" for nic in node.nics]
        and (claimed != node.addresses or [one.partition("/")[0] for one in actual] == node.addresses),
        # A derived address is locally administered, unlike those that Proxmox VE generates with its prefix BC:24:11.
        "VLAN or macSeed": vm.vm_id == node.vm_id
        and any(
            not nic.declared_mac and mac != nic.mac and mac[1:2] in ("2", "6", "A", "E")
            for nic, mac in zip(node.nics, vm.macs, strict=False)
        ),
    }
    return [setting for setting, differs in changed.items() if differs]
