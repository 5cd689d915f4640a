"""Chooses the ``Machine`` class of a node."""

from __future__ import annotations

from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.components.machines.proxmox.vms import CreatedVm, ImportedVm
from proxmox_swarm.settings.model import Node, Settings


def machine_for(settings: Settings, node: Node) -> Machine:
    """Return the machine that the settings declare for a node. Registers no resource."""
    return (ImportedVm if node.adopted else CreatedVm)(settings, node)
