"""Rules about existing hosts."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.settings.errors import Problem, show
from proxmox_swarm.settings.parse import Draft
from proxmox_swarm.settings.rules.networks import addresses
from proxmox_swarm.settings.schema.member import Member
from proxmox_swarm.settings.translate import alias


def check(draft: Draft) -> Iterator[Problem]:
    """All rules about existing hosts."""
    yield from _keys_at_vms(draft)
    yield from _offline_managers(draft)
    yield from _duplicates(draft)
    yield from _names_in_address_lists(draft)


def _keys_at_vms(draft: Draft) -> Iterator[Problem]:
    """A VM ignores its pool's ``user`` and ``port``, as an existing host ignores ``cpu``."""
    for node in draft.nodes.values():
        for field in ("user", "port", "may_be_offline"):
            path = node.paths.get(field)
            if path and (node.spec.may_be_offline if field == "may_be_offline" else path[0] == "nodes"):
                yield Problem(
                    path,
                    None,
                    f"{node.name} is a VM, and {alias(Member, field)} is a key of existing hosts",
                    "this key at a node with an `address`",
                    "The account on VMs is access.user" if field == "user" else "",
                )


def _offline_managers(draft: Draft) -> Iterator[Problem]:
    for host in draft.hosts.values():
        if host.spec.role == "manager" and host.spec.may_be_offline:
            yield Problem(
                host.path("may_be_offline"),
                "true",
                f"{host.name} is a manager: while it is offline it still counts in the quorum, and without a majority "
                "of managers the swarm cannot be changed",
                "false for a manager",
                f"Make {host.name} a worker, or set mayBeOffline: false at it",
            )


def _names_in_address_lists(draft: Draft) -> Iterator[Problem]:
    """These features write the nodes' addresses into files on other nodes, which a new address would be missing from."""
    for name, host in draft.hosts.items():
        if host.spec.address.replace(".", "").isdigit():
            continue
        features = {
            "os.firewall": draft.os is not None and draft.os.firewall is not None,
            "glusterfs": bool(draft.glusterfs),
            "cluster.virtualIp": host.spec.role == "manager" and bool(draft.cluster and draft.cluster.virtual_ip),
        }
        if used := " and ".join(key for key, is_set in features.items() if is_set):
            yield Problem(
                host.path("address"),
                show(host.spec.address),
                f"with {used}, nodes accept each other by IP address, and {name} would be shut out at a new one",
                "an IPv4 address",
                f"Reserve an address for {name} in the DHCP server and write it here, or remove {used}",
            )


def _duplicates(draft: Draft) -> Iterator[Problem]:
    owners = {str(address): node.name for node in draft.nodes.values() for _, _, address in addresses(draft, node)}
    keys = {node.spec.host_key: node.name for node in draft.nodes.values()}
    for name, host in draft.hosts.items():
        if (other := owners.setdefault(host.spec.address, name)) != name:
            why = f"node {other} has this address"
            yield Problem(host.path("address"), show(host.spec.address), why, "a different address for every node")
        elif (other := keys.setdefault(host.spec.host_key, name)) != name:
            yield Problem(
                host.path("host_key"),
                None,
                f"node {other} has the same host key, and the key is a host's identity",
                "a different key for every host",
                "On a host from a copied disk image, run `rm /etc/ssh/ssh_host_* && ssh-keygen -A`, then restart sshd",
            )
