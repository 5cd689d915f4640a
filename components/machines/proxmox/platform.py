"""The resources that a cluster's VMs share: the Proxmox VE provider, the images, and the HA rule for the managers."""

from __future__ import annotations

import os
from typing import Any, cast

import pulumi
import pulumi.runtime
import pulumi_proxmoxve as pve

from proxmox_swarm.components.machines.proxmox import high_availability
from proxmox_swarm.components.machines.proxmox.images import HostImages
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.proxmox.endpoint import PLACEHOLDER_TOKEN
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state import Kind
from proxmox_swarm.toolchain import versions

#: The provider refuses to start without one of these, even for a preview in which it sends no request.
_LOGIN_VARIABLES = ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME", "PROXMOX_VE_AUTH_TICKET")


class ProxmoxPlatform:
    """The ``Platform`` for Proxmox VE. Credentials come from the PROXMOX_VE_* variables, so they never enter the state."""

    def __init__(self, settings: Settings, endpoint: str, parent: pulumi.Resource) -> None:
        self._settings, self._parent = settings, parent
        given = parent.get_provider(Kind.VM)
        self.provider = cast(pve.Provider, given) if given is not None else _provider(settings, endpoint, parent)
        self.images = HostImages(settings, self.provider, parent)
        #: The HA resource of each declared VM, by node.
        self.ha: dict[str, pve.Haresource | None] = {}

    def finish(self) -> None:
        """Declare the HA rule that keeps managers on different hosts."""
        managers = [self.ha.get(node.name) for node in self._settings.managers]
        high_availability.keep_apart(self._settings, managers, self.provider, self._parent)


def _provider(settings: Settings, url: str, parent: pulumi.Resource) -> pve.Provider:
    hosts = settings.proxmox.hosts.items()
    addressed = [{"name": name, "address": host.ssh[0], "port": host.ssh[1]} for name, host in hosts if host.ssh]
    without_login = pulumi.runtime.is_dry_run() and not any(map(os.environ.get, _LOGIN_VARIABLES))
    if without_login and not current_run.is_mocked():
        pulumi.log.warn(
            "PROXMOX_VE_API_TOKEN is not set, so this preview skips the checks that ask Proxmox VE, and shows a "
            "placeholder as the provider's `apiToken`. `up` needs the variable, and stores no token",
            parent,
        )
    return pve.Provider(
        "proxmox",
        endpoint=url,
        api_token=PLACEHOLDER_TOKEN if without_login else None,
        insecure=settings.proxmox.insecure,
        ssh={"nodes": addressed} if addressed else None,
        # The SDK would ask for the plugin of its own version, and an untested plugin could replace VMs.
        opts=pulumi.ResourceOptions(parent=parent, version=versions.pinned().proxmoxve),
    )


def vm_address(settings: Settings, node: Node) -> dict[str, Any]:
    """Return the ``proxmox`` input of providers: the API endpoints and the ID of a node's VM."""
    return {"endpoints": settings.proxmox.endpoints, "insecure": settings.proxmox.insecure, "vm_id": node.vm_id}
