"""Predict a rebuild from the outputs in the state, because a program cannot read the recorded replacement trigger."""

from __future__ import annotations

from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.settings.model import Node, Settings


def reasons(settings: Settings, node: Node, recorded: Recorded) -> list[str]:
    """Return the changed settings that replace a recorded VM, also after a run that stopped before it reached the VM.

    Manual changes that `up` corrects in place do not count. ``HostState`` checks any rebuild that is not predicted.
    """
    name, vm = node.name, recorded.vms[node.name]
    first_boot, snippet = recorded.of("FirstBoot").get(name), recorded.snippets.get(name, {})
    if node.adopted or first_boot is None:
        return [] if node.adopted else ["generation"]
    boot, file = (vm.get("disks") or [{}])[0], rebuild.file_of(vm)
    last = recorded.last_nodes.get(name, {})
    configured = (vm.get("initialization") or {}).get("ipConfigs") or ()
    actual = [str((entry.get("ipv4") or {}).get("address")) for entry in configured]
    claimed = recorded.of("Claim").get(name, {}).get("addresses")
    macs = [str(device.get("macAddress")).upper() for device in vm.get("networkDevices") or ()]
    changed = {
        "generation": first_boot["generation"] != node.generation or rebuild.digest_in(file) != first_boot["digest"],
        "image": boot.get("importFrom") and settings.proxmox.image.sha512[:12] not in boot["importFrom"],
        "host": snippet.get("nodeName", node.host) != node.host
        or node.host not in (last.get("host", node.host), vm.get("nodeName")),
        "id": vm.get("vmId") != node.vm_id,
        "datastore": node.datastore not in (last.get("datastore", node.datastore), boot.get("datastoreId")),
        "snippets storage": file and file.partition(":")[0] != settings.proxmox.hosts[node.host].snippets,
        "address": actual != [f"{nic.address}/{nic.prefix}" for nic in node.nics]
        and (claimed != node.addresses or [one.partition("/")[0] for one in actual] == node.addresses),
        # A derived address is locally administered, unlike those that Proxmox VE generates with its prefix BC:24:11.
        "VLAN or macSeed": vm.get("vmId") == node.vm_id
        and any(
            not nic.declared_mac and mac != nic.mac and mac[1:2] in ("2", "6", "A", "E")
            for nic, mac in zip(node.nics, macs, strict=False)
        ),
    }
    return [setting for setting, differs in changed.items() if differs]
