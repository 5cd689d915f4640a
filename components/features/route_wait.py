"""The wait for the network before dockerd starts, on hosts that are declared by name."""

from __future__ import annotations

from typing import TYPE_CHECKING

from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.nodes.remote_feature import RemoteFeature

if TYPE_CHECKING:
    from proxmox_swarm.components.node import SwarmNode

#: For Wi-Fi and DHCP, after systemd's own wait for network-online.target.
SECONDS = 30


class RouteWait(RemoteFeature, module="swarm", name="RouteWait"):
    """The wait on one node."""


def before_join(node: SwarmNode, after: Resources) -> Resources:
    """Declare it on managers too: one that was promoted still finds its address as a worker does."""
    spec = node.spec
    if not Target(spec.name, spec.address, spec.user, "").by_name:
        return []
    return [RouteWait(node.name, node.at, "route_wait", {"seconds": SECONDS}, node.options(after))]
