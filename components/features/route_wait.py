"""Make dockerd wait for the network at boot, on existing hosts that are declared by DNS name."""

from __future__ import annotations

from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.nodes.remote_feature import RemoteFeature

#: The seconds to wait for Wi-Fi and DHCP, after systemd's own wait for network-online.target.
SECONDS = 30


class RouteWait(RemoteFeature, module="swarm", name="RouteWait"):
    """The resource that makes dockerd on one node wait for a network route."""


def before_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare the wait, on managers too: a promoted manager still detects its own address as a worker does."""
    spec = node.spec
    if not Target(spec.name, spec.address, spec.user, "").by_name:
        return []
    return [RouteWait(node.name, node.feature_inputs, "route_wait", {"seconds": SECONDS}, node.options(after))]
