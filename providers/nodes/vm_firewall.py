"""``VmFirewall``: a VM's firewall in Proxmox VE. ``FirewallPeer``: its node's place in the firewalls of the others.

Not the Proxmox VE provider's resources (bpg v0.111.1): deleting their options leaves the firewall on, an IP set is made anew
for each address, and rules cannot be made where an interrupted run has left some.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import Props, Provider, say
from proxmox_swarm.providers.support.lazy import Lazy

if TYPE_CHECKING:
    from proxmox_swarm.proxmox import firewall, firewall_rules
    from proxmox_swarm.proxmox.api import client
else:
    client = Lazy("proxmox_swarm.proxmox.api.client")
    firewall = Lazy("proxmox_swarm.proxmox.firewall")
    firewall_rules = Lazy("proxmox_swarm.proxmox.firewall_rules")


class VmFirewallProvider(Provider):
    """``in_force`` is false where a refresh found it otherwise. A VM that is destroyed takes its firewall along."""

    watched = ("open", "nodes", "data_path_port", "shared_address", "files", "machine", "proxmox", "in_force")
    replacing = ("machine",)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Before the node joins."""
        _firewalls(props).put(*_wanted(props))
        return CreateResult(props["node"], props)

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where its host does not answer."""
        outputs = dict(props)
        try:
            outputs["in_force"] = _firewalls(props).in_force(*_wanted(props))
        except client.ProxmoxError as error:
            say(props["node"], f"firewall in Proxmox VE not looked at: {error}")
        return ReadResult(id_, outputs, inputs=outputs)

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        _firewalls(_news).put(*_wanted(_news))
        return UpdateResult(_news)

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Nothing of ours is left."""
        _firewalls(_props).remove(int(_props["proxmox"]["vm_id"]))


class FirewallPeerProvider(Provider):
    """Comes before its VM and goes after it, whenever the others have their turn, and though a run excludes them.

    So hosts, which read their rules every ten seconds, have the time of its boot to do so.
    """

    watched = ("addresses", "proxmox")
    replacing = ("addresses",)
    #: A node that gets other addresses leaves the swarm by its old ones.
    delete_before_replace = False

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Let the node in everywhere."""
        _firewalls(props).admit(props["addresses"])
        return CreateResult(",".join(props["addresses"]), props)

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """Note the endpoints, which a delete has from nowhere else."""
        return UpdateResult(_news)

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Whoever gets its addresses next is no node."""
        _firewalls(_props).dismiss(_props["addresses"])


def _firewalls(props: Props) -> firewall.Firewalls:
    api = props["proxmox"]
    return firewall.Firewalls(api["endpoints"], props["tag"], insecure=bool(api["insecure"]))


def _wanted(props: Props) -> tuple[int, list[firewall_rules.Rule], list[str]]:
    rules = firewall_rules.rules(
        props["open"],
        data_path_port=int(props["data_path_port"]),
        shared_address=bool(props["shared_address"]),
        files=bool(props["files"]),
    )
    return int(props["proxmox"]["vm_id"]), rules, props["nodes"]


class VmFirewall(Resource, module="swarm", name="VmFirewall"):
    """``open`` has the subnets that reach each port, ``nodes`` are the swarm's addresses, ``tag`` is on the stack's VMs."""

    def __init__(
        self,
        name: str,
        *,
        proxmox: Mapping[str, Any],
        tag: str,
        machine: pulumi.Input[str],
        open: Mapping[str, list[str]],
        nodes: Sequence[str],
        data_path_port: int,
        shared_address: bool,
        files: bool,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            VmFirewallProvider(),
            name,
            {
                "node": name,
                "proxmox": proxmox,
                "tag": tag,
                "machine": machine,
                "open": open,
                "nodes": nodes,
                "data_path_port": data_path_port,
                "shared_address": shared_address,
                "files": files,
                "in_force": True,
            },
            opts,
        )


class FirewallPeer(Resource, module="swarm", name="FirewallPeer"):
    """A node's ``addresses``, in the firewalls of all VMs that carry ``tag``."""

    def __init__(
        self,
        name: str,
        *,
        proxmox: Mapping[str, Any],
        tag: str,
        addresses: Sequence[str],
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        inputs = {"node": name, "proxmox": proxmox, "tag": tag, "addresses": addresses}
        super().__init__(FirewallPeerProvider(), name, inputs, opts)
