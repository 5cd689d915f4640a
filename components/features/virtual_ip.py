"""The virtual IP of the managers: ``cluster.virtualIp``."""

from __future__ import annotations

from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.virtual_ip import VirtualIp


def after_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare keepalived on a manager. keepalived stops before the machine is deleted, so the address moves at once."""
    settings, virtual_ip = node.settings, node.settings.cluster.virtual_ip
    if virtual_ip is None or node.spec.role != "manager":
        return []
    holder = VirtualIp(
        node.name,
        node.feature_inputs,
        node.options(after, always_remove=True),
        virtual=str(virtual_ip.address),
        prefix=node.spec.nics[0].prefix if node.spec.nics else None,
        port=virtual_ip.port,
        peers=[manager.address for manager in settings.managers],
        install_timeout=settings.deadlines.boot,
    )
    return [holder]
