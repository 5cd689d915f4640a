"""The public path of ``VirtualMachine``."""

from proxmox_swarm.components.machines.proxmox.virtual_machine import VirtualMachine, VirtualMachineArgs

__all__ = ["VirtualMachine", "VirtualMachineArgs"]
