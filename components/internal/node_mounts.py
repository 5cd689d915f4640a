"""A node's network file systems out of the settings."""

from __future__ import annotations

import pulumi

from proxmox_swarm.providers.nodes.mount import Mount
from proxmox_swarm.providers.support.base import Address
from proxmox_swarm.settings.derive import mount_name
from proxmox_swarm.settings.model import Node, Settings


def make(
    settings: Settings, node: Node, at: Address, machine: pulumi.Input[str], opts: pulumi.ResourceOptions
) -> list[Mount]:
    """One resource each: what is declared no more goes last, when no service uses it any longer."""
    return [
        Mount(
            mount_name(node.name, mount.path),
            at=at,
            machine=machine,
            source=mount.source,
            path=mount.path,
            type=mount.type,
            options=mount.options,
            client=mount.user,
            key=settings.typed_secret(mount.secret),
            install_timeout=settings.deadlines.boot,
            # GlusterFS's volumes are made once their servers are there, and this node may be one.
            later=mount not in settings.os.mounts,
            opts=opts,
        )
        for mount in settings.mounts
    ]
