"""``VirtualIp``: a manager that can hold the cluster's virtual IP."""

from __future__ import annotations

from typing import TYPE_CHECKING, NotRequired, TypedDict, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import Resource

from proxmox_swarm.providers.base.inputs import Address, OnNode, say
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """The inputs of ``VirtualIp``. One of the managers in ``peers`` holds ``virtual``, and ``port`` must respond on it."""

    virtual: str
    prefix: NotRequired[int | None]  # None means the prefix length of the node's own address.
    port: NotRequired[int | None]
    peers: list[str]
    install_timeout: int


class State(OnNode[str], Inputs):
    """The inputs and outputs of ``VirtualIp``."""


class VirtualIpProvider(HostFeatureProvider[State]):
    """The provider that runs keepalived on a manager."""

    __module__ = state_name(__name__)
    feature, title = "virtual_ip", "virtual IP"
    watched = ("virtual", "prefix", "port", "peers", "address")

    def apply_on(self, ssh: Connection, props: State, _previous: State | None) -> None:
        """Configure and start keepalived."""
        from proxmox_swarm.host.features import virtual_ip

        virtual_ip.apply(ssh, _texts(props), install_timeout=props["install_timeout"])
        say(props["node"], f"ready to hold the virtual IP {props['virtual']}")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Check the service and its configuration."""
        from proxmox_swarm.host.features import virtual_ip

        return virtual_ip.check(ssh, _texts(props))

    def remove_from(self, ssh: Connection, _props: State) -> None:
        """Stop keepalived, so that another manager takes the address at once."""
        from proxmox_swarm.host.features import virtual_ip

        virtual_ip.remove(ssh)


def _texts(props: State) -> tuple[str, str]:
    from proxmox_swarm.host.features import virtual_ip

    config = virtual_ip.configuration(props["address"], props["peers"], props["virtual"], props.get("prefix"))
    return config, virtual_ip.health_check(props["address"], props.get("port"))


class VirtualIp(Resource, module="swarm", name="VirtualIp"):
    """keepalived on one manager."""

    def __init__(self, name: str, at: Address, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        super().__init__(VirtualIpProvider(), name, {**at, **inputs, "in_force": True}, opts)
