"""``Firewall``: the ports that a node accepts from outside."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, Resource

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.plural import form
from proxmox_swarm.providers.base import logins
from proxmox_swarm.providers.base.inputs import Address, Addresses, OnNode, Props, leaving_managers, log_in, say
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """The inputs of ``Firewall``. ``open`` maps each port to its allowed subnets, ``nodes`` each node to its addresses."""

    open: Mapping[str, list[str]]
    nodes: Mapping[str, list[str]]
    data_path_port: int
    shared_address: bool  # Whether the cluster has a virtual IP.
    files: NotRequired[bool | None]  # Whether the cluster uses GlusterFS.
    transfers: NotRequired[bool]  # Whether nodes may copy data to each other. The rules of 0.4.0 lack those ports.
    existing_host: NotRequired[bool | None]  # An existing host may run its own containers and servers.


class State(OnNode[str], Inputs):
    """The inputs and outputs of ``Firewall``."""

    managers: NotRequired[Sequence[Props]]
    in_force: bool


class FirewallProvider(HostFeatureProvider[State]):
    """The provider of ``Firewall``.

    Nodes join and leave in the same `up` that changes the other nodes' rules, so such nodes are admitted for an hour.
    """

    __module__ = state_name(__name__)
    feature = title = "firewall"
    cleanup = "If the node comes back online, delete /etc/proxmox-swarm-firewall on it and reboot it"
    watched = ("open", "nodes", "data_path_port", "shared_address", "files", "transfers")

    def apply_on(self, ssh: Connection, props: State, previous: State | None) -> None:
        """Load the rules. A node that is being removed stays admitted until it has left."""
        from proxmox_swarm.host.features import firewall

        if props.get("existing_host") and previous is None:
            _check_own_services(ssh, props)
        before = _addresses(previous) if previous else [manager.address for manager in leaving_managers(props)]
        leaving = {*before} - {*_addresses(props)}
        firewall.apply(ssh, _rules(props), guests=sorted(leaving))
        say(props["node"], "firewall applied")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Return the differences between the kernel's rules and the declared rules."""
        from proxmox_swarm.host.features import firewall

        return firewall.check(ssh, _rules(props))

    def remove_from(self, ssh: Connection, _props: State) -> None:
        """Open all ports."""
        from proxmox_swarm.host.features import firewall

        firewall.remove(ssh)

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Report the open ports of a new firewall."""
        if not olds:
            say(news["node"], _summary(news))
        return super().on_check(olds, news)

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Report drift and changes of the open ports."""
        if olds.get("in_force") is False:
            say(news["node"], "its firewall has drifted: the declared rules will be restored")
        if self._differs("open", olds, news):
            say(news["node"], _summary(news))
        return super().on_diff(_id, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Apply the firewall, and make the managers admit the new node, because their own rules may be updated later."""
        from proxmox_swarm.host.features import firewall

        created = super().on_create(props)
        for manager in logins.of_managers(props):
            try:
                with log_in(manager) as ssh:
                    firewall.admit(ssh, props["nodes"][props["node"]])
            except OperationError as error:
                say(
                    props["node"],
                    f"could not admit this node in the firewall of {manager['node']}: {str(error).splitlines()[0]}",
                )
        return created


def _check_own_services(ssh: Connection, props: State) -> None:
    """Refuse to cut off the host's own containers, and report the ports of other servers that will be closed."""
    from proxmox_swarm.host.features import firewall

    swarm = ("2377/tcp", "7946/tcp", "7946/udp", f"{props['data_path_port']}/udp")
    if closed := firewall.require_no_blocked_containers(ssh, {*props["open"], *swarm}):
        fix = f"Add the {form(closed, 'port')} to os.firewall.allow to keep {form(closed, 'it', 'them')} open"
        say(props["node"], f"the firewall closes {', '.join(closed)}. {fix}")


def _summary(props: State) -> str:
    ports = [
        port if "0.0.0.0/0" in subnets else f"{port} from {', '.join(subnets)}"
        for port, subnets in sorted(props["open"].items())
    ]
    host_note = "; all other ports are closed, even for the host's own servers" if props.get("existing_host") else ""
    return f"firewall: allows {', '.join(ports)}{host_note}"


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
        transfers=bool(props.get("transfers")),
    )


class Firewall(Resource, module="swarm", name="Firewall"):
    """The firewall of one node. ``managers`` are the managers whose firewalls may not admit this node yet."""

    def __init__(
        self, name: str, at: Address, managers: Addresses, opts: ResourceOptions, **inputs: Unpack[Inputs]
    ) -> None:
        super().__init__(FirewallProvider(), name, {**at, **inputs, "managers": managers, "in_force": True}, opts)
