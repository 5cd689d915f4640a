"""The model of a stack's Pulumi state. Only this package parses URNs and spells resource types."""

from proxmox_swarm.state.model import State, UnreadableState
from proxmox_swarm.state.resource import Resource
from proxmox_swarm.state.urn import Kind, Urn

__all__ = ["Kind", "Resource", "State", "UnreadableState", "Urn"]
