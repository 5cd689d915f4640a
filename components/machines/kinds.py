"""Chooses the ``Machine`` class of a node, and answers what depends on the kinds of machines in use."""

from __future__ import annotations

from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.components.machines.proxmox.vms import CreatedVm, ImportedVm
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.settings.model import Node, Settings


def machine_for(settings: Settings, node: Node) -> Machine:
    """Return the machine that the settings declare for a node. Registers no resource."""
    return (ImportedVm if node.adopted else CreatedVm)(settings, node)


def find_endpoint(settings: Settings) -> str:
    """The ``endpoint`` argument of ``SwarmCluster``: the first Proxmox VE endpoint that answers."""
    return endpoint.first_answering(settings.proxmox.endpoints)


def has_credentials() -> bool:
    """Whether this run may contact the machines. A preview in a pull request has no credentials."""
    return endpoint.has_credentials()
