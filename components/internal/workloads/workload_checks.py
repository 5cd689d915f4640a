"""Moved."""

from proxmox_swarm.components.internal.own_swarm import takes_over_swarm as takes_over_swarm
