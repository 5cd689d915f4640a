"""Transitional."""

from proxmox_swarm.project.inventory import read_inventory

stack_nodes = read_inventory
