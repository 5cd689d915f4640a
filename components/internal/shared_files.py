"""GlusterFS out of the settings: a server on each of three nodes, and the volumes that they keep together."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import PurePosixPath

import pulumi

from proxmox_swarm.providers.nodes.gluster_server import GlusterServer
from proxmox_swarm.providers.nodes.gluster_volume import GlusterVolume
from proxmox_swarm.providers.support.base import Address
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.swarm.engine.api import Json


def serve(
    settings: Settings, node: Node, at: Address, machine: pulumi.Input[str], opts: pulumi.ResourceOptions
) -> GlusterServer:
    """The server on a node that keeps copies."""
    return GlusterServer(
        node.name,
        at=at,
        machine=machine,
        folder=_folder(node),
        servers=settings.file_servers,
        bricks={name: _brick(node, name) for name in settings.glusterfs},
        install_timeout=settings.deadlines.boot,
        opts=opts,
    )


def folders(settings: Settings, services: Iterable[Json]) -> dict[str, list[str]]:
    """What services have of each volume, as paths in it: an engine binds no folder that is not there."""
    found: dict[str, set[str]] = {name: set() for name in settings.glusterfs}
    for service in services:
        for mount in service["TaskTemplate"]["ContainerSpec"].get("Mounts") or ():
            source = PurePosixPath(mount.get("Source") or "")
            for name, volume in settings.glusterfs.items():
                inside = mount.get("Type") == "bind" and source.is_relative_to(volume.path)
                if inside and ".." not in source.parts and "{{" not in str(source):
                    found[name].add(str(source.relative_to(volume.path)))
    return {name: sorted(paths - {"."}) for name, paths in found.items()}


def volumes(
    settings: Settings,
    folders: Mapping[str, list[str]],
    servers: Mapping[str, GlusterServer],
    address: Callable[[Node], Address],
    opts: pulumi.ResourceOptions,
) -> list[GlusterVolume]:
    """The volumes, after all their servers."""
    nodes = [settings.nodes[name] for name in settings.file_servers]
    return [
        GlusterVolume(
            name,
            servers=[address(node) for node in nodes],
            bricks=[f"{settings.storage_address(node)}:{_brick(node, name)}" for node in nodes],
            folders=folders.get(name, []),
            clients=[settings.storage_address(node) for node in settings.nodes.values()],
            opts=pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=list(servers.values()))),
        )
        for name in settings.glusterfs
    ]


def _folder(node: Node) -> str:
    return f"{node.data_mount}/glusterfs"


def _brick(node: Node, volume: str) -> str:
    """Where a node keeps its copy."""
    return f"{_folder(node)}/{volume}/brick"
