"""GlusterFS: a server on each of three nodes, and the volumes that they replicate."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import PurePosixPath

import pulumi

from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.gluster_server import GlusterServer
from proxmox_swarm.providers.nodes.gluster_volume import GlusterVolume
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.view import Json


def before_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare the GlusterFS server, if the node has bricks. The next node is not changed until the bricks are healed."""
    settings = node.settings
    if node.name not in settings.file_servers:
        return []
    server = GlusterServer(
        node.name,
        node.feature_inputs,
        node.options(after),
        folder=_folder(settings.vms[node.name]),
        servers=settings.file_servers,
        bricks={name: _brick(settings.vms[node.name], name) for name in settings.glusterfs},
        install_timeout=settings.deadlines.boot,
    )
    return [server]


def folders(settings: Settings, services: Iterable[ServiceSpec | Json]) -> dict[str, list[str]]:
    """Return the directories that services bind-mount on each volume. Docker does not create a missing directory."""
    found: dict[str, set[str]] = {name: set() for name in settings.glusterfs}
    for service in map(ServiceSpec.of, services):
        for mount in mounts.of_template(service.template):
            source = PurePosixPath(mount.source)
            for name, volume in settings.glusterfs.items():
                inside = mount.kind == "bind" and source.is_relative_to(volume.path)
                if inside and ".." not in source.parts and "{{" not in str(source):
                    found[name].add(str(source.relative_to(volume.path)))
    return {name: sorted(paths - {"."}) for name, paths in found.items()}


def volumes(
    settings: Settings, nodes: Mapping[str, FeatureNode], folders: Mapping[str, list[str]], opts: pulumi.ResourceOptions
) -> Resources:
    """Declare the GlusterFS volumes. Each volume waits for all servers."""
    servers = [nodes[name] for name in settings.file_servers]
    after = [resource for node in servers for resource in node.features["glusterfs"]]
    return [
        GlusterVolume(
            name,
            [node.address for node in servers],
            pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=after)),
            bricks=[
                f"{settings.storage_address(node.spec)}:{_brick(settings.vms[node.name], name)}" for node in servers
            ],
            folders=folders.get(name, []),
            clients=[settings.storage_address(node) for node in settings.nodes.values()],
        )
        for name in settings.glusterfs
    ]


def _folder(node: Node) -> str:
    return f"{node.data_mount}/glusterfs"


def _brick(node: Node, volume: str) -> str:
    """Return the directory in which a node stores its replica of a volume."""
    return f"{_folder(node)}/{volume}/brick"
