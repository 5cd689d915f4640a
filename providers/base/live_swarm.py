"""Read the live swarm for a plan, in the program or in a provider. A swarm that cannot be reached is not an error."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.providers.base.inputs import Props, targets

if TYPE_CHECKING:
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.engine.managers import Swarm

#: The seconds that the managers have to respond.
TIMEOUT = 10.0


def reach(managers: Sequence[Props], cluster_id: str = "") -> Swarm | None:
    """Return the managers' swarm, or None if the run has no SSH key or no manager responds. Without an ID, any matches."""
    if not managers or not has_key(os.environ):
        return None
    from proxmox_swarm.swarm.cluster import quick_look  # loads the SSH library

    return quick_look.find(targets(managers), cluster_id)


def survey(
    managers: Sequence[Props], nodes: Iterable[Props], cluster_id: str = "", *, with_unnamed: bool = False
) -> Survey | None:
    """Return the swarm's services, nodes and homes, or None if it cannot be read.

    ``with_unnamed`` adds the nodes whose name is not known, by their ID.
    """
    from proxmox_swarm.swarm.data.data_survey import Survey

    with suppress(OperationError):
        if swarm := reach(managers, cluster_id):
            deadline = swarm.deadline(TIMEOUT)
            engine = swarm.manager(deadline).engine
            found = Survey.read(engine, targets(nodes), swarm.access, deadline).after_renames()
            named = {node.id for node in found.nodes.values()}
            unnamed = {node.id: node for node in engine.nodes() if node.id not in named} if with_unnamed else {}
            networks = {network.id: network.name for network in engine.networks()}
            return replace(found, nodes={**found.nodes, **unnamed}, networks=networks)
    return None
