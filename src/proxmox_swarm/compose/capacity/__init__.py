"""Check in a preview, without contacting any node, whether the stacks fit the declared nodes."""

from proxmox_swarm.compose.capacity.constraints import DeclaredNode, schedulable_nodes
from proxmox_swarm.compose.capacity.objections import objections
from proxmox_swarm.compose.capacity.risks import risks
from proxmox_swarm.compose.capacity.totals import totals

__all__ = ["DeclaredNode", "objections", "risks", "schedulable_nodes", "totals"]
