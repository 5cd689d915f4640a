"""transitional."""

from proxmox_swarm.swarm.status.node_list import NodeList, read_node_list, unreachable_managers

Inventory, read_inventory = NodeList, read_node_list
__all__ = ["unreachable_managers"]
