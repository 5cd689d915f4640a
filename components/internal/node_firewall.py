"""A node's firewall out of the settings, and what the stacks publish that it keeps closed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import pulumi

from proxmox_swarm.compose.capacity import published
from proxmox_swarm.providers.nodes.firewall import Firewall
from proxmox_swarm.providers.support.base import Address, Addresses
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.swarm.engine.api import Json


def make(
    settings: Settings,
    wanted: schema.Firewall,
    node: Node,
    at: Address,
    machine: pulumi.Input[str],
    managers: Addresses,
    opts: pulumi.ResourceOptions,
) -> Firewall:
    """The resource; ``managers`` may have to let the node in."""
    return Firewall(
        node.name,
        at=at,
        machine=machine,
        open=wanted.open,
        nodes={name: [nic.address for nic in other.nics] for name, other in settings.nodes.items()},
        data_path_port=settings.cluster.data_path_port,
        shared_address=settings.cluster.virtual_ip is not None,
        files=bool(settings.glusterfs),
        managers=managers,
        opts=opts,
    )


def closed_ports(wanted: schema.Firewall, services: Mapping[str, Json]) -> Iterator[str]:
    """Each published port that nobody outside reaches, as a sentence."""
    for name, spec in services.items():
        if closed := sorted({port for port, _ in published(spec) if port not in wanted.open}):
            ports = ", ".join(closed)
            yield f"{name} publishes {ports}, which the firewall keeps closed. To open it: os.firewall.allow"
