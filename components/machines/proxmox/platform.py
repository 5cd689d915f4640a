"""What the VMs of a cluster share: the Proxmox VE provider, the images, and the rule that keeps managers apart."""

from __future__ import annotations

from typing import Any

import pulumi
import pulumi_proxmoxve as pve

from proxmox_swarm.components.machines.proxmox import high_availability
from proxmox_swarm.components.machines.proxmox.images import HostImages
from proxmox_swarm.settings.model import Node, Settings


class ProxmoxPlatform:
    """Credentials come from PROXMOX_VE_* in the environment, so that the state never holds them."""

    def __init__(self, settings: Settings, endpoint: str, parent: pulumi.Resource) -> None:
        self._settings, self._parent = settings, parent
        hosts = settings.proxmox.hosts.items()
        addressed = [{"name": name, "address": host.ssh[0], "port": host.ssh[1]} for name, host in hosts if host.ssh]
        self.provider = pve.Provider(
            "proxmox",
            endpoint=endpoint,
            insecure=settings.proxmox.insecure,
            ssh={"nodes": addressed} if addressed else None,
            opts=pulumi.ResourceOptions(parent=parent),
        )
        self.images = HostImages(settings, self.provider, parent)
        #: The HA resource of each declared VM, by node.
        self.ha: dict[str, pve.Haresource | None] = {}

    def finish(self) -> None:
        """Declare the HA rule that keeps managers on different hosts."""
        managers = [self.ha.get(node.name) for node in self._settings.managers]
        high_availability.keep_apart(self._settings, managers, self.provider, self._parent)


def vm_address(settings: Settings, node: Node) -> dict[str, Any]:
    """The ``proxmox`` input of providers: where they find a node's VM."""
    return {"endpoints": settings.proxmox.endpoints, "insecure": settings.proxmox.insecure, "vm_id": node.vm_id}
