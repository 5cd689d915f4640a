"""The firewall of a node: ``os.firewall``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from proxmox_swarm.common.plural import form
from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.firewall import Firewall
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import AnyNode
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.view import Json


def before_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare the node's firewall, then the platform's. The node's firewall refuses rules that would lock this run out."""
    settings = node.settings
    if settings.os.firewall is None:
        return []
    own = Firewall(
        node.name,
        node.feature_inputs,
        node.managers if node.established else [],
        node.options(after),
        open=open_on(settings.os.firewall, node.spec),
        nodes={name: other.addresses for name, other in settings.nodes.items()},
        data_path_port=settings.cluster.data_path_port,
        shared_address=settings.cluster.virtual_ip is not None,
        files=bool(settings.glusterfs) or None,
        transfers=True,
        existing_host=node.machine.shared or None,
    )
    return [own, *node.machine.firewall([*after, own])]


def open_on(wanted: schema.Firewall, node: AnyNode) -> dict[str, list[str]]:
    """Return the subnets that may reach each port of a node. A node without declared interfaces may need DHCP."""
    ports = wanted.open_with(node.port)
    if not node.nics:
        ports["68/udp"] = ["0.0.0.0/0"]
    return ports


def closed_ports(wanted: schema.Firewall, services: Mapping[str, ServiceSpec | Json]) -> Iterator[str]:
    """Yield a warning for each service that publishes a port which the firewall blocks."""
    for name, spec in services.items():
        if closed := sorted(
            {port.number for port in ServiceSpec.of(spec).fixed_ports if port.number not in wanted.open}
        ):
            ports = ", ".join(closed)
            yield (
                f"{name} publishes {ports}, which the firewall blocks. Add the {form(closed, 'port')} to os.firewall.allow"
            )
