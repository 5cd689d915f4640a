"""``VmFirewall``: a VM's firewall in Proxmox VE. ``FirewallPeer``: a node's addresses in the other VMs' firewalls.

The Proxmox VE provider's own resources (bpg v0.111.1) are not used: deleting their options leaves the firewall on, they
recreate an IP set for each new address, and they cannot create rules after an interrupted run has left some behind.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, NotRequired, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.base.inputs import S, leaving_managers, say
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name

if TYPE_CHECKING:
    from proxmox_swarm.proxmox import firewall, firewall_rules


class Cluster(TypedDict):
    """The Proxmox VE API, and the ``tag`` of the stack's VMs."""

    proxmox: Mapping[str, Any]
    tag: str


class PeerInputs(Cluster):
    """The inputs of ``FirewallPeer``."""

    addresses: Sequence[str]


class Inputs(Cluster, Generic[S]):
    """The inputs of ``VmFirewall``. ``open`` maps each port to its allowed subnets. ``nodes`` lists all node addresses."""

    machine: S
    open: Mapping[str, list[str]]
    nodes: Sequence[str]
    data_path_port: int
    shared_address: bool
    files: bool
    transfers: NotRequired[bool]  # Whether nodes may copy data to each other. The rules of 0.4.0 lack those ports.


class State(Inputs[str]):
    """The inputs and outputs."""

    node: str


class VmFirewallProvider(Provider[State]):
    """The provider of ``VmFirewall``. A refresh sets ``in_force`` to false on drift. Deleting a VM deletes its firewall."""

    __module__ = state_name(__name__)
    watched = (
        "open",
        "nodes",
        "data_path_port",
        "shared_address",
        "files",
        "transfers",
        "machine",
        "proxmox",
        "in_force",
    )
    replacing = ("machine",)

    def on_create(self, props: State) -> CreateResult:
        """Write the VM's firewall rules, before the node joins. It may join through a manager that this run removes."""
        vm_id, rules, nodes = _declared_rules(props)
        _firewalls(props).put(vm_id, rules, [*nodes, *(manager.address for manager in leaving_managers(props))])
        return CreateResult(props["node"], {**props})

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Check whether the firewall is as declared. If the Proxmox VE host does not respond, keep the recorded result."""
        from proxmox_swarm.proxmox.api import client

        outputs: dict[str, Any] = dict(props)
        try:
            outputs["in_force"] = _firewalls(props).in_force(*_declared_rules(props))
        except client.ProxmoxError as error:
            say(props["node"], f"could not check the firewall in Proxmox VE: {error}")
        return ReadResult(id_, outputs, inputs=outputs)

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Write the declared firewall rules."""
        _firewalls(news).put(*_declared_rules(news))
        return UpdateResult({**news})

    def on_delete(self, _id: str, props: State) -> None:
        """Remove all managed firewall settings from the VM."""
        _firewalls(props).remove(int(props["proxmox"]["vm_id"]))


class FirewallPeerProvider(Provider[PeerInputs]):
    """The provider of ``FirewallPeer``. It updates all VMs at once, regardless of the rolling order and of exclusions.

    The peer is created before its VM and deleted after it. Proxmox VE hosts reload their rules every ten seconds, so
    they have the VM's boot time to admit it.
    """

    __module__ = state_name(__name__)
    watched = ("addresses", "proxmox")
    replacing = ("addresses",)
    #: A node whose addresses change still needs the old addresses to leave the swarm.
    delete_before_replace = False

    def on_create(self, props: PeerInputs) -> CreateResult:
        """Admit the node's addresses in the firewalls of all VMs."""
        _firewalls(props).admit(props["addresses"])
        return CreateResult(",".join(props["addresses"]), {**props})

    def on_update(self, _id: str, _olds: PeerInputs, news: PeerInputs) -> UpdateResult:
        """Record the API endpoints, because a delete gets only the recorded outputs."""
        return UpdateResult({**news})

    def on_delete(self, _id: str, props: PeerInputs) -> None:
        """Remove the addresses from all firewalls, so that the next machine with one of them is not admitted."""
        _firewalls(props).remove_addresses(props["addresses"])


def _firewalls(props: Cluster) -> firewall.Firewalls:
    from proxmox_swarm.proxmox import firewall

    api = props["proxmox"]
    return firewall.Firewalls(api["endpoints"], props["tag"], insecure=bool(api["insecure"]))


def _declared_rules(props: State) -> tuple[int, list[firewall_rules.Rule], list[str]]:
    from proxmox_swarm.proxmox import firewall_rules

    rules = firewall_rules.rules(
        props["open"],
        data_path_port=props["data_path_port"],
        shared_address=props["shared_address"],
        files=props["files"],
        transfers=bool(props.get("transfers")),
    )
    return int(props["proxmox"]["vm_id"]), rules, list(props["nodes"])


class VmFirewall(Resource, module="swarm", name="VmFirewall"):
    """The firewall of one VM."""

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        super().__init__(VmFirewallProvider(), name, {"node": name, **inputs, "in_force": True}, opts)


class FirewallPeer(Resource, module="swarm", name="FirewallPeer"):
    """A node's ``addresses``, in the firewalls of all VMs that carry ``tag``."""

    def __init__(self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[PeerInputs]) -> None:
        super().__init__(FirewallPeerProvider(), name, {"node": name, **inputs}, opts)
