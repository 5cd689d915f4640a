"""``Firewall``: what a node accepts from outside."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Addresses, Props, Provider, say, targets
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import CONNECT_TIMEOUT, as_found, log_in

if TYPE_CHECKING:
    from proxmox_swarm.host.features import firewall, firewall_rules
    from proxmox_swarm.host.ssh import connection
else:
    connection = Lazy("proxmox_swarm.host.ssh.connection")
    firewall = Lazy("proxmox_swarm.host.features.firewall")
    firewall_rules = Lazy("proxmox_swarm.host.features.firewall_rules")


class FirewallProvider(Provider):
    """``in_force`` is false where a refresh found other rules on the node.

    Nodes come and go in the same `up` that changes the rules of the others: one that is new asks the managers to let it in,
    and one that goes is let in until it has left.
    """

    watched = ("open", "nodes", "data_path_port", "shared_address", "files", "machine", "recreated", "in_force")
    replacing = ("machine",)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Say, the first time, what will be open."""
        if not _olds:
            say(news["node"], _words(news))
        return CheckResult(news, [])

    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """As every provider's, and in words."""
        if _olds.get("in_force") is False:
            say(_news["node"], "its firewall is not as declared: it will be again")
        if self._differs("open", _olds, _news):
            say(_news["node"], _words(_news))
        return super().diff(_id, _olds, _news)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Before the node joins."""
        outputs = _put(props)
        for manager in targets(props.get("managers") or ()):
            try:
                with connection.connect(manager, CONNECT_TIMEOUT) as ssh:
                    firewall.admit(ssh, props["nodes"][props["node"]])
            except OperationError as error:
                say(props["node"], f"not let in by {manager.node}'s firewall: {str(error).splitlines()[0]}")
        return CreateResult(props["node"], outputs)

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where the node does not answer."""
        return as_found(id_, props, "firewall", lambda ssh: {"in_force": firewall.in_force(ssh, _rules(props))})

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_put(_news, leaving=_addresses(_olds) - _addresses(_news)))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """All is open again; a node that does not answer may be gone for good."""
        try:
            with log_in(_props) as ssh:
                firewall.remove(ssh)
        except OperationError as error:
            by_hand = "If the node comes back, delete /etc/proxmox-swarm-firewall there and reboot it"
            say(_props["node"], f"firewall not removed: {str(error).splitlines()[0].rstrip('.')}. {by_hand}")


def _put(props: Props, leaving: Collection[str] = ()) -> dict[str, Any]:
    with log_in(props) as ssh:
        firewall.put(ssh, _rules(props), guests=sorted(leaving))
    say(props["node"], "firewall in force")
    return {**props, "in_force": True}


def _words(props: Props) -> str:
    ports = [
        port if "0.0.0.0/0" in subnets else f"{port} from {', '.join(subnets)}"
        for port, subnets in sorted(props["open"].items())
    ]
    return f"firewall: open from outside are {', '.join(ports)}"


def _addresses(props: Props) -> set[str]:
    return {address for addresses in props["nodes"].values() for address in addresses}


def _rules(props: Props) -> dict[str, str]:
    return firewall_rules.rules(
        props["open"],
        [address for addresses in props["nodes"].values() for address in addresses],
        data_path_port=int(props["data_path_port"]),
        shared_address=bool(props["shared_address"]),
        files=bool(props.get("files")),
    )


class Firewall(Resource, module="swarm", name="Firewall"):
    """``open`` has the subnets that reach each port, ``nodes`` the addresses of each node of the swarm.

    ``managers`` are those that may not know this node yet.
    """

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        open: Mapping[str, list[str]],
        nodes: Mapping[str, list[str]],
        data_path_port: int,
        shared_address: bool,
        files: bool,
        managers: Addresses,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            FirewallProvider(),
            name,
            {
                **at,
                "machine": machine,
                "open": open,
                "nodes": nodes,
                "data_path_port": data_path_port,
                "shared_address": shared_address,
                "files": files or None,
                "managers": managers,
                "in_force": True,
            },
            opts,
        )
