"""``Firewall``: the ports that a node accepts from outside."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, Resource

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Addresses, OnNode, Props, log_in, say
from proxmox_swarm.providers.support.host_feature import HostFeatureProvider

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """``open`` has the subnets that may reach each port, ``nodes`` the addresses of each node of the swarm."""

    open: Mapping[str, list[str]]
    nodes: Mapping[str, list[str]]
    data_path_port: int
    shared_address: bool  # there is a virtual IP
    files: NotRequired[bool | None]  # there is GlusterFS
    existing_host: NotRequired[bool | None]  # it may have containers and servers of its own


class State(OnNode[str], Inputs):
    """The properties that the provider gets."""

    managers: NotRequired[Sequence[Props]]
    in_force: bool


class FirewallProvider(HostFeatureProvider[State]):
    """Nodes join and leave in the same `up` that changes the rules of the others, so they are admitted for an hour."""

    feature = title = "firewall"
    cleanup = "If the node comes back, delete /etc/proxmox-swarm-firewall there and reboot it"
    watched = ("open", "nodes", "data_path_port", "shared_address", "files")

    def apply_on(self, ssh: Connection, props: State, previous: State | None) -> None:
        """Load the rules. A node that is being removed stays admitted until it has left."""
        from proxmox_swarm.host.features import firewall

        if props.get("existing_host") and previous is None:
            _spare_own_services(ssh, props)
        leaving = {*_addresses(previous or props)} - {*_addresses(props)}
        firewall.apply(ssh, _rules(props), guests=sorted(leaving))
        say(props["node"], "firewall in force")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Compare the kernel's rules with the declared ones."""
        from proxmox_swarm.host.features import firewall

        return firewall.check(ssh, _rules(props))

    def remove_from(self, ssh: Connection, _props: State) -> None:
        """Open all ports."""
        from proxmox_swarm.host.features import firewall

        firewall.remove(ssh)

    def check(self, olds: State, news: State) -> CheckResult:
        """Report the open ports of a new firewall."""
        if not olds:
            say(news["node"], _summary(news))
        return super().check(olds, news)

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Report drift and changes of the open ports."""
        if olds.get("in_force") is False:
            say(news["node"], "its firewall is not as declared: it will be again")
        if self._differs("open", olds, news):
            say(news["node"], _summary(news))
        return super().diff(_id, olds, news)

    def create(self, props: State) -> CreateResult:
        """Also ask the managers to admit the new node: their own rules may be updated later."""
        from proxmox_swarm.host.features import firewall

        created = super().create(props)
        for manager in props.get("managers") or ():
            try:
                with log_in(manager) as ssh:
                    firewall.admit(ssh, props["nodes"][props["node"]])
            except OperationError as error:
                say(props["node"], f"not let in by {manager['node']}'s firewall: {str(error).splitlines()[0]}")
        return created


def _spare_own_services(ssh: Connection, props: State) -> None:
    """Refuse to cut off the host's own containers, and name the other servers that will be closed."""
    from proxmox_swarm.host.features import firewall

    swarm = ("2377/tcp", "7946/tcp", "7946/udp", f"{props['data_path_port']}/udp")
    if closed := firewall.require_no_cut(ssh, {*props["open"], *swarm}):
        say(props["node"], f"the firewall closes {', '.join(closed)}. To open them: os.firewall.allow")


def _summary(props: State) -> str:
    ports = [
        port if "0.0.0.0/0" in subnets else f"{port} from {', '.join(subnets)}"
        for port, subnets in sorted(props["open"].items())
    ]
    own = "; all else is closed, also the host's own servers" if props.get("existing_host") else ""
    return f"firewall: open from outside are {', '.join(ports)}{own}"


def _addresses(props: State) -> list[str]:
    return [address for addresses in props["nodes"].values() for address in addresses]


def _rules(props: State) -> dict[str, str]:
    from proxmox_swarm.host.features import firewall_rules

    return firewall_rules.rules(
        props["open"],
        _addresses(props),
        data_path_port=props["data_path_port"],
        shared_address=props["shared_address"],
        files=bool(props.get("files")),
    )


class Firewall(Resource, module="swarm", name="Firewall"):
    """The firewall of one node. ``managers`` are those that may not know this node yet."""

    def __init__(
        self, name: str, at: Address, managers: Addresses, opts: ResourceOptions, **inputs: Unpack[Inputs]
    ) -> None:
        super().__init__(FirewallProvider(), name, {**at, **inputs, "managers": managers, "in_force": True}, opts)
