"""The nodes' firewall once more, in Proxmox VE, out of the settings. Imported only with ``os.firewall.proxmox``."""

from __future__ import annotations

import pulumi

from proxmox_swarm.components.internal import inputs
from proxmox_swarm.providers.nodes.vm_firewall import FirewallPeer, VmFirewall
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node, Settings


def require_own_cards(settings: Settings) -> None:
    """Refuse adopted machines, where the rules would seem to hold and filter nothing. Raises RunError."""
    if adopted := [node.name for node in settings.nodes.values() if node.adopted]:
        raise pulumi.RunError(
            f"os.firewall.proxmox cannot be turned on: imported machines keep their network cards as they are "
            f"({', '.join(adopted)}). Rebuild them with `generation: 2`, or take the key away"
        )


def peer(settings: Settings, node: Node, opts: pulumi.ResourceOptions) -> FirewallPeer:
    """What lets the node through the firewalls of the others."""
    return FirewallPeer(
        node.name,
        proxmox=inputs.machine_api(settings, node),
        tag=settings.marker,
        addresses=[nic.address for nic in node.nics],
        opts=opts,
    )


def make(
    settings: Settings, wanted: schema.Firewall, node: Node, machine: pulumi.Input[str], opts: pulumi.ResourceOptions
) -> VmFirewall:
    """The firewall of the node's own VM."""
    return VmFirewall(
        node.name,
        proxmox=inputs.machine_api(settings, node),
        tag=settings.marker,
        machine=machine,
        open=wanted.open,
        nodes=sorted(nic.address for other in settings.nodes.values() for nic in other.nics),
        data_path_port=settings.cluster.data_path_port,
        shared_address=settings.cluster.virtual_ip is not None,
        files=bool(settings.glusterfs),
        opts=opts,
    )
