"""Rules for networks: overlapping subnets, gateways, and the address of each node on each network."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations

from proxmox_swarm.common.plural import form
from proxmox_swarm.settings import daemon, schema
from proxmox_swarm.settings.derive import address_on, natural
from proxmox_swarm.settings.errors import Path, Problem, did_you_mean, listed, render, show
from proxmox_swarm.settings.parse import Draft, NodeDraft

DEFAULT_ADDRESS_POOL = IPv4Network("10.0.0.0/8")
"""Docker's default address pool for overlay networks."""


def check(draft: Draft) -> Iterator[Problem]:
    """Yield the problems that the rules for networks find."""
    yield from _gateways(draft)
    yield from _vlans(draft)
    yield from _overlaps(draft)
    yield from _node_networks(draft)
    yield from _addresses(draft)
    yield from _data_path(draft)
    yield from _virtual_ip(draft)


def used_networks(draft: Draft, node: NodeDraft) -> list[str]:
    """Return a node's networks in order. If it declares none and the stack has exactly one, return that network."""
    if node.spec.networks is not None:
        return node.spec.networks
    return sorted(draft.network_names) if len(draft.network_names) == 1 else []


def addresses(draft: Draft, node: NodeDraft) -> Iterator[tuple[str, Path, IPv4Address]]:
    """Yield each network of a node with the settings path of the node's address on it, and the address."""
    for name in used_networks(draft, node):
        part: int | IPv4Address | None = node.spec.ip.get(name) if isinstance(node.spec.ip, dict) else node.spec.ip
        network = draft.networks.get(name)
        if part is not None and network is not None:
            place = ("nodes", node.name, "ip", name) if isinstance(node.spec.ip, dict) else ("nodes", node.name, "ip")
            yield name, place, address_on(network.subnet, part)


def _gateways(draft: Draft) -> Iterator[Problem]:
    for name, network in draft.networks.items():
        if network.gateway is None:
            continue
        path: Path = ("networks", name, "gateway")
        accepted = f"an address inside {network.subnet} that is neither the first nor the last"
        if network.gateway not in network.subnet:
            yield Problem(path, show(str(network.gateway)), f"outside the subnet {network.subnet}", accepted)
        elif network.gateway in (network.subnet.network_address, network.subnet.broadcast_address):
            yield Problem(path, show(str(network.gateway)), "the network or broadcast address of the subnet", accepted)


def _vlans(draft: Draft) -> Iterator[Problem]:
    seen: dict[tuple[str, int], str] = {}
    for name, network in draft.networks.items():
        if network.vlan is None:
            continue
        other = seen.setdefault((network.bridge, network.vlan), name)
        if other != name:
            yield Problem(
                ("networks", name, "vlan"),
                show(network.vlan),
                f"network {other} has this VLAN on the same bridge",
                "a unique VLAN for each network of a bridge",
            )


def _overlaps(draft: Draft) -> Iterator[Problem]:
    ranges: list[tuple[str, Path, IPv4Network]] = [
        ("node network", ("networks", name, "subnet"), network.subnet) for name, network in draft.networks.items()
    ]
    if draft.docker is not None:
        ranges += [
            ("Docker's address pool", path, network) for path, network in daemon.address_pools(draft.docker.daemon)
        ]
    if draft.cluster is not None and not (draft.guards is not None and draft.guards.overlapping_address_pool):
        pools = draft.cluster.address_pool or [DEFAULT_ADDRESS_POOL]
        ranges += [("the swarm's address pool", ("cluster", "addressPool"), pool) for pool in pools]
    for (first_kind, first_path, first), (kind, path, network) in combinations(ranges, 2):
        if first.overlaps(network):
            is_declared = "cluster" not in path or (
                draft.cluster is not None and draft.cluster.address_pool is not None
            )
            yield Problem(
                path,
                show(str(network)),
                f"{kind}{'' if is_declared else ', the default,'} overlaps {first_kind} {first} at "
                f"{render(first_path)}",
                "subnets that do not overlap: node networks, docker.daemon's address pools, cluster.addressPool",
                f"{'' if is_declared else 'Set a free range, such as 10.201.0.0/16. '}If an existing swarm already "
                "uses this pool, set guards: {overlappingAddressPool: true}"
                if "cluster" in path
                else "",
            )


def _node_networks(draft: Draft) -> Iterator[Problem]:
    for node in draft.nodes.values():
        path = node.path("networks")
        names = used_networks(draft, node)
        if not names and node.known and draft.network_names:
            yield Problem(
                path,
                None,
                "missing",
                f"a list of keys of networks: {listed(sorted(draft.network_names))}",
                "The first network carries SSH and swarm traffic",
            )
        for index, name in enumerate(names):
            if name not in draft.network_names:
                yield Problem(
                    (*path, index),
                    show(name),
                    "no such network",
                    f"a key of networks: {listed(sorted(draft.network_names))}",
                    did_you_mean(name, draft.network_names),
                )
            elif name in names[:index]:
                yield Problem((*path, index), show(name), "listed twice", "each network once")
        routed = [
            name for name in dict.fromkeys(names) if name in draft.networks and draft.networks[name].gateway is not None
        ]
        if len(routed) > 1:
            yield Problem(
                path,
                show(names),
                f"the node would have several default routes, because {listed(routed)} each have a gateway",
                "a list of networks of which at most one has a gateway",
            )
        yield from _by_network(draft, node, names)


def _data_path(draft: Draft) -> Iterator[Problem]:
    name = draft.cluster.data_path if draft.cluster is not None else None
    if name is None:
        return
    path: Path = ("cluster", "dataPath")
    if name not in draft.network_names:
        yield Problem(
            path,
            show(name),
            "no such network",
            f"a key of networks: {listed(sorted(draft.network_names))}",
            did_you_mean(name, draft.network_names),
        )
        return
    absent = [node.name for node in draft.nodes.values() if node.known and name not in used_networks(draft, node)]
    absent += draft.hosts
    if absent:
        yield Problem(
            path,
            show(name),
            f"{listed(sorted(absent, key=natural))} {form(absent, 'is', 'are')} not on this network",
            "a network that every node is on",
        )


def _by_network(draft: Draft, node: NodeDraft, names: list[str]) -> Iterator[Problem]:
    """Check that the keys of a node's ``ip`` and ``macs`` mappings match the node's networks."""
    if isinstance(node.spec.ip, dict):
        missing = [name for name in names if name not in node.spec.ip]
        if missing:
            yield Problem(
                ("nodes", node.name, "ip"),
                show(list(node.spec.ip)),
                f"no address on {listed(missing)}",
                f"an address for each of {listed(names)}",
            )
    for field, mapping in (("ip", node.spec.ip), ("macs", node.spec.macs)):
        for name in mapping if isinstance(mapping, dict) and names else ():
            if name not in names:
                yield Problem(
                    ("nodes", node.name, field, name),
                    None,
                    "the node is not on this network",
                    listed(names),
                    did_you_mean(name, names),
                )


def _addresses(draft: Draft) -> Iterator[Problem]:
    reserved = _reserved(draft)
    owners: dict[IPv4Address, str] = {}
    for node in draft.nodes.values():
        for name, path, address in addresses(draft, node):
            network: schema.Network = draft.networks[name]
            problem = _address_problem(network.subnet, address) or reserved.get(str(address))
            if problem is None and owners.setdefault(address, node.name) != node.name:
                problem = f"already used by node {owners[address]}"
            if problem is not None:
                value = node.spec.ip if isinstance(node.spec.ip, int) else str(address)
                yield Problem(
                    path,
                    show(value),
                    f"{address} on network {name}: {problem}" if isinstance(value, int) else problem,
                    f"an unused address in {network.subnet}, as a last octet or in full",
                )
                if isinstance(value, int):  # the same octet applies to all networks, so report it only once
                    break


def _virtual_ip(draft: Draft) -> Iterator[Problem]:
    virtual_ip = draft.cluster.virtual_ip if draft.cluster is not None else None
    if virtual_ip is None:
        return
    nodes = {
        str(address): f"already used by node {node.name}"
        for node in draft.nodes.values()
        for _, _, address in addresses(draft, node)
    }
    nodes |= {host.spec.address: f"already used by node {name}" for name, host in draft.hosts.items()}
    taken = {**_reserved(draft), **nodes}
    managers = [node for node in draft.nodes.values() if node.known and node.spec.role == "manager"]
    names = {name for node in managers for name in used_networks(draft, node)[:1] if name in draft.networks}
    misplaced = (_address_problem(draft.networks[name].subnet, virtual_ip.address) for name in sorted(names))
    if problem := taken.get(str(virtual_ip.address)) or next(filter(None, misplaced), None):
        yield Problem(
            ("cluster", "virtualIp", "address"),
            show(str(virtual_ip.address)),
            problem,
            "a free address on the managers' first network",
        )


def _reserved(draft: Draft) -> dict[str, str]:
    """Return the addresses of Proxmox VE hosts and gateways, each with a description for messages."""
    hosts = draft.proxmox.hosts if draft.proxmox else {}
    found = {str(host.ssh[0]): f"the address of Proxmox VE host {name}" for name, host in hosts.items() if host.ssh}
    gateways = {str(n.gateway): f"the gateway of network {name}" for name, n in draft.networks.items() if n.gateway}
    return {**found, **gateways}


def _address_problem(subnet: IPv4Network, address: IPv4Address) -> str | None:
    if address not in subnet:
        return f"outside the subnet {subnet}"
    if address == subnet.network_address:
        return "the network address of the subnet"
    if address == subnet.broadcast_address:
        return "the broadcast address"
    return None
