"""Whether the stacks fit the declared nodes: known in a preview, without asking any node."""

from proxmox_swarm.compose.capacity.constraints import DeclaredNode, able
from proxmox_swarm.compose.capacity.objections import objections
from proxmox_swarm.compose.capacity.risks import risks
from proxmox_swarm.compose.capacity.totals import totals
from proxmox_swarm.swarm.services.ports import published

__all__ = ["DeclaredNode", "able", "objections", "published", "risks", "totals"]
