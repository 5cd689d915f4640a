"""Select the ``Machine`` class of a node, and provide the values that depend on the kinds of machines in use."""

from __future__ import annotations

import os
from collections.abc import Mapping

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.components.machines.existing_host import ExistingHost
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.settings.model import AnyNode, HostNode, Settings


def machine_for(settings: Settings, node: AnyNode) -> Machine:
    """Return the machine that the settings declare for a node. Registers no resource."""
    if isinstance(node, HostNode):
        return ExistingHost(settings, node)
    from proxmox_swarm.components.machines.proxmox.vms import CreatedVm, ImportedVm  # loads the Proxmox VE SDK

    return (ImportedVm if node.adopted else CreatedVm)(settings, node)


def declared_nodes(settings: Settings, hostnames: Mapping[str, str] | None = None) -> list[DeclaredNode]:
    """Return the nodes for the capacity checks. ``hostnames`` maps each node that keeps its own host name to that name."""
    own = {**dict.fromkeys(settings.hosts, ""), **(hostnames or {})}
    return [
        DeclaredNode(
            m.node.name,
            m.node.role,
            m.node.availability,
            m.node.labels,
            m.capacity.cpu if m.capacity else None,
            m.capacity.memory if m.capacity else None,
            m.adopted,
            own.get(m.node.name),
            ruled=dict.fromkeys(m.node.rules_in_force),
        )
        for m in (machine_for(settings, node) for node in settings.nodes.values())
    ]


def find_endpoint(settings: Settings) -> str:
    """Return the first Proxmox VE endpoint that responds, or "" if there are no VMs."""
    if not settings.vms:
        return ""
    endpoints = settings.proxmox.endpoints
    return endpoints[0] if current_run.is_unit_test() else endpoint.first_answering(endpoints)


def has_credentials(settings: Settings) -> bool:
    """Return whether this run has credentials to contact the machines. A preview in a pull request has none.

    For a stack without VMs and for ``deploy``, the credentials are an SSH key.
    """
    if current_run.is_unit_test():
        return False
    needs_api = settings.vms and not RunOptions.of(os.environ).deploy_scope
    return endpoint.has_credentials() if needs_api else has_key(os.environ)
