"""Read the subnets that a swarm has assigned to its overlay networks."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects import network_spec

TIMEOUT = 5.0


def live_subnets(swarm: Swarm) -> dict[str, network_spec.Fields]:
    """Return the fields of each overlay network, by name. Raises NoManager, EngineError."""
    engine = swarm.manager(swarm.deadline(TIMEOUT)).engine
    return {one.name: network_spec.read(one) for one in engine.networks() if one.driver == "overlay"}
