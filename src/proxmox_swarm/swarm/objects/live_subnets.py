"""The subnets that a swarm has given to its overlays."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.managers import find_manager
from proxmox_swarm.swarm.objects import network_spec

TIMEOUT = 5.0


def live_subnets(
    managers: Sequence[Target], cluster_id: str, *, access: Access = SSH
) -> dict[str, network_spec.Fields]:
    """The fields of each overlay, by name. Raises NoManager, EngineError."""
    engine = find_manager(access, managers, cluster_id, Deadline.after(TIMEOUT, access.clock)).engine
    return {one["Name"]: network_spec.read(one) for one in engine.listing("networks") if one.get("Driver") == "overlay"}
