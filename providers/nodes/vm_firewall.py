"""``VmFirewall``: a VM's firewall in Proxmox VE. ``FirewallPeer``: its node's place in the firewalls of the others.

Not the Proxmox VE provider's resources (bpg v0.111.1): deleting their options leaves the firewall on, an IP set is made anew
for each address, and rules cannot be made where an interrupted run has left some.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import Provider, S, say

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
    """``open`` has the subnets that reach each port, ``nodes`` are the swarm's addresses."""

    machine: S
    open: Mapping[str, list[str]]
    nodes: Sequence[str]
    data_path_port: int
    shared_address: bool
    files: bool


class State(Inputs[str]):
    """The inputs and outputs."""

    node: str


class VmFirewallProvider(Provider[State]):
    """``in_force`` is false where a refresh found it otherwise. A VM that is destroyed takes its firewall along."""

    watched = ("open", "nodes", "data_path_port", "shared_address", "files", "machine", "proxmox", "in_force")
    replacing = ("machine",)

    def create(self, props: State) -> CreateResult:
        """Before the node joins."""
        _firewalls(props).put(*_wanted(props))
        return CreateResult(props["node"], {**props})

    def read(self, id_: str, props: State) -> ReadResult:
        """Whether it is as declared; what was recorded stays where its host does not answer."""
        from proxmox_swarm.proxmox.api import client

        outputs: dict[str, Any] = dict(props)
        try:
            outputs["in_force"] = _firewalls(props).in_force(*_wanted(props))
        except client.ProxmoxError as error:
            say(props["node"], f"firewall in Proxmox VE not looked at: {error}")
        return ReadResult(id_, outputs, inputs=outputs)

    def update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """As declared now."""
        _firewalls(news).put(*_wanted(news))
        return UpdateResult({**news})

    def delete(self, _id: str, props: State) -> None:
        """Nothing of ours is left."""
        _firewalls(props).remove(int(props["proxmox"]["vm_id"]))


class FirewallPeerProvider(Provider[PeerInputs]):
    """Comes before its VM and goes after it, whenever the others have their turn, and though a run excludes them.

    So hosts, which read their rules every ten seconds, have the time of its boot to do so.
    """

    watched = ("addresses", "proxmox")
    replacing = ("addresses",)
    #: A node that gets other addresses leaves the swarm by its old ones.
    delete_before_replace = False

    def create(self, props: PeerInputs) -> CreateResult:
        """Let the node in everywhere."""
        _firewalls(props).admit(props["addresses"])
        return CreateResult(",".join(props["addresses"]), {**props})

    def update(self, _id: str, _olds: PeerInputs, news: PeerInputs) -> UpdateResult:
        """Note the endpoints, which a delete has from nowhere else."""
        return UpdateResult({**news})

    def delete(self, _id: str, props: PeerInputs) -> None:
        """Whoever gets its addresses next is no node."""
        _firewalls(props).dismiss(props["addresses"])


def _firewalls(props: Cluster) -> firewall.Firewalls:
    from proxmox_swarm.proxmox import firewall

    api = props["proxmox"]
    return firewall.Firewalls(api["endpoints"], props["tag"], insecure=bool(api["insecure"]))


def _wanted(props: State) -> tuple[int, list[firewall_rules.Rule], list[str]]:
    from proxmox_swarm.proxmox import firewall_rules

    rules = firewall_rules.rules(
        props["open"],
        data_path_port=props["data_path_port"],
        shared_address=props["shared_address"],
        files=props["files"],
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
