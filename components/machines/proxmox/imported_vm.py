"""The resource of an imported VM. The stack manages only the VM's name, CPU cores and memory."""

from __future__ import annotations

import os
from collections.abc import Sequence

import pulumi
import pulumi_proxmoxve as pve

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.providers.nodes.claim import Claim
from proxmox_swarm.settings.model import Node

#: Properties that are never changed, as pulumi-proxmoxve names them. Those that the provider does not read from
#: Proxmox VE, such as ``rebootAfterUpdate``, are not listed.
UNMANAGED = (
    "acpi",
    "agent.enabled",
    "agent.timeout",
    "agent.trim",
    "agent.type",
    "amdSev",
    "audioDevice",
    "bios",
    "bootOrders",
    "cdrom",
    "clone",
    "cpu.affinity",
    "cpu.architecture",
    "cpu.flags",
    "cpu.hotplugged",
    "cpu.limit",
    "cpu.numa",
    "cpu.sockets",
    "cpu.type",
    "cpu.units",
    "description",
    "disks",
    "efiDisk",
    "hookScriptFileId",
    "hostpcis",
    "hotplug",
    "initialization",
    "keyboardLayout",
    "kvmArguments",
    "macAddresses",
    "machine",
    "memory.floating",
    "memory.hugepages",
    "memory.keepHugepages",
    "memory.shared",
    "networkDevices",
    "nodeName",
    "numas",
    "onBoot",
    "operatingSystem",
    "poolId",
    "protection",
    "rngs",
    "scsiHardware",
    "serialDevices",
    "smbios",
    "startup",
    "tabletDevice",
    "tags",
    "template",
    "tpmState",
    "usbs",
    "vga",
    "virtiofs",
    "watchdog",
)


def import_vm(
    name: str,
    node: Node,
    claim: Claim,
    provider: pve.Provider,
    parent: pulumi.Resource,
    after: Sequence[pulumi.Resource],
) -> pve.VmLegacy:
    """Import a VM after its ``Claim`` has marked it as managed."""
    return pve.VmLegacy(
        name,
        name=node.name,
        node_name=node.host,
        vm_id=node.vm_id,
        started=True,
        stop_on_destroy=True,
        purge_on_destroy=node.purged_on_rebuild,
        delete_unreferenced_disks_on_destroy=False,  # See UNREFERENCED_DISKS in virtual_machine.py.
        reboot_after_update=False,
        # Otherwise each refresh records the containers' interfaces, and waits for an agent that may be missing.
        agent={"wait_for_ip": {"disabled": True}},
        cpu={"cores": node.cpu},
        memory={"dedicated": round(node.memory * 1024)},
        opts=pulumi.ResourceOptions(
            parent=parent,
            provider=provider,
            depends_on=[claim, *after],
            delete_before_replace=True,
            # The provider finds the host by the VM ID. The prefix must never change: Pulumi treats a different import ID
            # as a different VM, and would delete this one.
            import_=f"adopted/{node.vm_id}" if RunOptions.of(os.environ).import_machines else None,
            replacement_trigger=rebuild.ADOPTED,
            ignore_changes=list(UNMANAGED),
        ),
    )
