"""The Proxmox VE firewall of the nodes' VMs. Imported only with ``os.firewall.proxmox``."""

from __future__ import annotations

import pulumi

from proxmox_swarm.components.machines.proxmox.platform import vm_address
from proxmox_swarm.providers.nodes.vm_firewall import FirewallPeer, VmFirewall
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node, Settings


def peer(settings: Settings, node: Node, opts: pulumi.ResourceOptions) -> FirewallPeer:
    """Allow the node's addresses through the firewalls of the other VMs."""
    return FirewallPeer(
        node.name,
        proxmox=vm_address(settings, node),
        tag=settings.marker,
        addresses=[nic.address for nic in node.nics],
        opts=opts,
    )


def make(
    settings: Settings, wanted: schema.Firewall, node: Node, machine: pulumi.Input[str], opts: pulumi.ResourceOptions
) -> VmFirewall:
    """Declare the Proxmox VE firewall of the node's own VM."""
    return VmFirewall(
        node.name,
        proxmox=vm_address(settings, node),
        tag=settings.marker,
        machine=machine,
        open=wanted.open,
        nodes=sorted(address for other in settings.nodes.values() for address in other.addresses),
        data_path_port=settings.cluster.data_path_port,
        shared_address=settings.cluster.virtual_ip is not None,
        files=bool(settings.glusterfs),
        transfers=True,
        opts=opts,
    )
