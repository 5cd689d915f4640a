"""Look up a node's current address in the swarm. Managers learn a worker's new address before DNS does."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.locate import Leads
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_as_completed

#: Seconds to wait for the first manager before also querying the others.
HEAD_START = 0.5


def leads_from(managers: Sequence[Target], access: Access = SSH) -> Leads:
    """Return a function that looks up a ready node's address, using the first other manager that responds."""

    def list_nodes(manager: Target) -> list[Node] | None:
        try:
            return access.engine(manager).nodes()
        except OperationError:
            return None

    def leads(target: Target) -> list[str]:
        others = [manager for manager in managers if manager.host_key != target.host_key]
        answers = (
            listed for _, listed in map_as_completed(list_nodes, others, head_start=HEAD_START) if listed is not None
        )
        matching = [node for node in next(answers, []) if nodes.belongs_to(node, target)]
        return [node.address for node in matching if node.is_ready]

    return leads
