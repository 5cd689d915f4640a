"""Where the managers last heard from their nodes: they know a worker's new address before its DNS record does."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.locate import Leads
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.parallel import as_answered

#: How long the first manager is asked alone.
HEAD_START = 0.5


def leads_from(managers: Sequence[Target], access: Access = SSH) -> Leads:
    """The address of a host's node, if it is ready, from the first other manager that answers."""

    def ask(manager: Target) -> list[Json] | None:
        try:
            return access.engine(manager).nodes()
        except OperationError:
            return None

    def leads(target: Target) -> list[str]:
        others = [manager for manager in managers if manager.host_key != target.host_key]
        answers = (listed for _, listed in as_answered(ask, others, head_start=HEAD_START) if listed is not None)
        own = [node for node in next(answers, []) if nodes.belongs_to(node, target)]
        return [nodes.address_of(node) for node in own if nodes.is_ready(node)]

    return leads
