"""Whether the stacks fit the declared nodes: known in a preview, without asking any node."""

from proxmox_swarm.swarm.services.ports import published
from proxmox_swarm.swarm.stacks.capacity.constraints import DeclaredNode, able
from proxmox_swarm.swarm.stacks.capacity.objections import objections
from proxmox_swarm.swarm.stacks.capacity.risks import risks
from proxmox_swarm.swarm.stacks.capacity.totals import totals

__all__ = ["DeclaredNode", "able", "objections", "published", "risks", "totals"]
