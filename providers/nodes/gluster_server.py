"""``GlusterServer``: a node that keeps a copy of GlusterFS's volumes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Props, Provider, say
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import as_found, log_in
from proxmox_swarm.providers.workarounds import declared_now

if TYPE_CHECKING:
    from proxmox_swarm.host.features import glusterfs
else:
    glusterfs = Lazy("proxmox_swarm.host.features.glusterfs")


class GlusterServerProvider(Provider):
    """``in_force`` is false where a refresh found something else on the node."""

    watched = ("folder", "servers", "bricks", "machine", "recreated", "in_force")
    replacing = ("machine",)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Remember that this node keeps copies: see :func:`power_cycle.wait_until_free`."""
        declared_now.declare_version("glusterfs", news["node"], "", 0)
        return CheckResult(news, [])

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Before the node joins: the next one is not touched before this one's copies are whole."""
        return CreateResult(props["node"], _serve(props))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where the node does not answer."""
        return as_found(id_, props, "GlusterFS", lambda ssh: {"in_force": glusterfs.serves(ssh, _server(props))})

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_serve(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Clients go on with the others at once; those of a node that only loses its power wait for it first."""
        try:
            with log_in(_props) as ssh:
                glusterfs.stop_serving(ssh, _server(_props))
        except OperationError as error:
            say(_props["node"], f"GlusterFS not stopped: {str(error).splitlines()[0]}")


def _serve(props: Props) -> dict[str, Any]:
    with log_in(props) as ssh:
        renewed = glusterfs.serve(ssh, _server(props), install_timeout=float(props["install_timeout"]))
    for name in renewed:
        say(props["node"], f"its copy of {name} was lost with its disk: it gets one from the other nodes")
    return {**props, "in_force": True}


def _server(props: Props) -> glusterfs.Server:
    return glusterfs.Server(props["node"], props["folder"], dict(props["servers"]), dict(props["bricks"]))


class GlusterServer(Resource, module="swarm", name="GlusterServer"):
    """The fields of :class:`proxmox_swarm.host.features.glusterfs.Server`, on one node."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        folder: str,
        servers: Mapping[str, str],
        bricks: Mapping[str, str],
        install_timeout: int,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            GlusterServerProvider(),
            name,
            {
                **at,
                "machine": machine,
                "folder": folder,
                "servers": servers,
                "bricks": bricks,
                "install_timeout": install_timeout,
                "in_force": True,
            },
            opts,
        )
