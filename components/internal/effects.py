"""Transitional."""

from proxmox_swarm.components.effects import announce as announce
