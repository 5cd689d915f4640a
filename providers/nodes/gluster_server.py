"""``GlusterServer``: a node that has a brick of each GlusterFS volume."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, TypedDict, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import Resource

from proxmox_swarm.providers.base.inputs import Address, OnNode, say
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.host.features import glusterfs
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """The fields of :class:`proxmox_swarm.host.features.glusterfs.Server`."""

    folder: str
    servers: Mapping[str, str]
    bricks: Mapping[str, str]
    install_timeout: int


class State(OnNode[str], Inputs):
    """The inputs and outputs of ``GlusterServer``."""


class GlusterServerProvider(HostFeatureProvider[State]):
    """The provider that runs glusterd on a node."""

    __module__ = state_name(__name__)
    feature, title = "glusterfs", "GlusterFS"
    watched = ("folder", "servers", "bricks")

    def apply_on(self, ssh: Connection, props: State, _previous: State | None) -> None:
        """Start the server, and rebuild the bricks that were lost."""
        from proxmox_swarm.host.features import glusterfs

        for name in glusterfs.apply(ssh, _server(props), install_timeout=props["install_timeout"]):
            say(props["node"], f"its replica of volume {name} was lost with its disk: copying it from the other nodes")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Check the service, its configuration and its bricks."""
        from proxmox_swarm.host.features import glusterfs

        return glusterfs.check(ssh, _server(props))

    def remove_from(self, ssh: Connection, props: State) -> None:
        """Stop the server, so that clients switch to the others without a timeout."""
        from proxmox_swarm.host.features import glusterfs

        glusterfs.remove(ssh, _server(props))


def _server(props: State) -> glusterfs.Server:
    from proxmox_swarm.host.features import glusterfs

    return glusterfs.Server(props["node"], props["folder"], props["servers"], props["bricks"])


class GlusterServer(Resource, module="swarm", name="GlusterServer"):
    """The GlusterFS server of one node."""

    def __init__(self, name: str, at: Address, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        super().__init__(GlusterServerProvider(), name, {**at, **inputs, "in_force": True}, opts)
