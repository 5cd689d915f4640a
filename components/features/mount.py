"""Network file systems on a node: ``os.mounts`` and the GlusterFS volumes."""

from __future__ import annotations

from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.mount import Mount
from proxmox_swarm.settings.derive import mount_name


def before_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare one resource per mount, so that a removed mount is unmounted last, when no service uses it."""
    settings = node.settings
    return [
        Mount(
            mount_name(node.name, mount.path),
            node.feature_inputs,
            node.options(after),
            source=mount.source,
            path=mount.path,
            type=mount.type,
            options=mount.options,
            client=mount.user,
            key=settings.typed_secret(mount.secret) or None,
            install_timeout=settings.deadlines.boot,
            # A GlusterFS volume is created after its servers, and this node may be one of them.
            later=mount not in settings.os.mounts or None,
        )
        for mount in settings.mounts
    ]
