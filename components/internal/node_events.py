"""Moved."""

from proxmox_swarm.components.checks.node_events import check as check
