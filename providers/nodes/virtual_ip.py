"""``VirtualIp``: a manager that is ready to hold the cluster's one address."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Props, Provider, say
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import as_found, log_in

if TYPE_CHECKING:
    from proxmox_swarm.host.features import virtual_ip
else:
    virtual_ip = Lazy("proxmox_swarm.host.features.virtual_ip")


class VirtualIpProvider(Provider):
    """``in_force`` is false where a refresh found something else on the node."""

    watched = ("virtual", "prefix", "port", "peers", "address", "machine", "recreated", "in_force")
    replacing = ("machine",)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Have the node ready to take the address."""
        return CreateResult(props["node"], _hold(props))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where the node does not answer."""
        return as_found(
            id_, props, "virtual IP", lambda ssh: {"in_force": virtual_ip.holds(ssh, props["address"], _texts(props))}
        )

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_hold(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """The others take the address at once; a node that does not answer does not hold it."""
        try:
            with log_in(_props) as ssh:
                virtual_ip.release(ssh, _props["address"])
        except OperationError as error:
            say(_props["node"], f"virtual IP not released: {str(error).splitlines()[0]}")


def _hold(props: Props) -> dict[str, Any]:
    with log_in(props) as ssh:
        virtual_ip.hold(ssh, props["address"], _texts(props), install_timeout=float(props["install_timeout"]))
    say(props["node"], f"ready to hold {props['virtual']}")
    return {**props, "in_force": True}


def _texts(props: Props) -> tuple[str, str]:
    own, port = props["address"], props.get("port")
    config = virtual_ip.configuration(own, list(props["peers"]), props["virtual"], int(props["prefix"]))
    return config, virtual_ip.check(own, int(port) if port else None)


class VirtualIp(Resource, module="swarm", name="VirtualIp"):
    """``virtual`` is the address that one of ``peers`` has, all managers' own; ``port`` has to answer on that one."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        virtual: str,
        prefix: int,
        port: int | None,
        peers: list[str],
        install_timeout: int,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            VirtualIpProvider(),
            name,
            {
                **at,
                "machine": machine,
                "virtual": virtual,
                "prefix": prefix,
                "port": port,
                "peers": peers,
                "install_timeout": install_timeout,
                "in_force": True,
            },
            opts,
        )
