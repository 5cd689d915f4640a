"""Pulumi components that declare a swarm, its machines and its workloads.

The modules in this folder are for users' programs. ``swarm_cluster`` has the main path and draws the resource tree.
The subpackages are private:

- ``arguments``: the conversion of typed arguments and their outputs
- ``planning``: what a run reads, checks and decides before it declares a resource
- ``nodes``: the resources of a node, and the order in which nodes change
- ``machines``: VMs and existing hosts
- ``features``: host features, such as a mount or the firewall
- ``docker_stacks``: the parts of ``Workloads``, ``Stack`` and ``Service``
- ``base``: helpers that all of these share
"""

from proxmox_swarm.common import module_alias
from proxmox_swarm.components.base import former_modules

module_alias.install(former_modules.present_name)
