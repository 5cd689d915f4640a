"""Find overlay subnets that overlap, or that have fewer addresses than their services need.

An overlay needs an address for its gateway, for the virtual IP of each service, for each task, and for each node with a
task on it; the ingress network is on every node (swarmkit manager/allocator/network.go). The first and the last address are
reserved, and a subnet that overlaps another is never allocated (moby daemon/libnetwork/ipams/defaultipam).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, collapse_addresses, ip_network

from proxmox_swarm.common.plural import counted
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, names, schedulable_nodes
from proxmox_swarm.compose.capacity.demand import demand_of
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.network_spec import IPAM, Fields

INGRESS = "ingress"


@dataclass(frozen=True)
class Range:
    """An address range that no overlay may use, and its owner."""

    subnet: IPv4Network
    owner: str


@dataclass(frozen=True)
class Use:
    """The number of usable addresses in an overlay network, and the minimum that its services need."""

    subnets: str
    usable: int
    tasks: int
    virtual: int
    nodes: int
    services: tuple[str, ...]

    @property
    def spare(self) -> int:
        """The number of unused addresses, which is negative if the network is too small."""
        return self.usable - self.tasks - self.virtual - self.nodes


def is_overlay(fields: Fields) -> bool:
    """Return whether the network is an overlay whose addresses come from the swarm's default allocator."""
    return bool(fields["driver"] == "overlay" and fields.get("ipam_driver", IPAM) == IPAM)


def subnets_of(fields: Fields) -> list[IPv4Network]:
    """Return the declared IPv4 subnets of a network."""
    found = (_parsed(text) for text in fields["subnets"])
    return [subnet for subnet in found if subnet is not None]


def overlaps(networks: Mapping[str, Fields], taken: Sequence[Range]) -> Iterator[tuple[tuple[str, ...], Range, str]]:
    """Yield each overlap as the declared networks involved, the range that the first one overlaps, and a message."""
    declared = sorted((subnet, name) for name, fields in networks.items() for subnet in subnets_of(fields))
    widest: tuple[IPv4Network, str] | None = None
    for subnet, name in declared:
        others: list[tuple[tuple[str, ...], Range]] = [((name,), one) for one in taken if one.subnet.overlaps(subnet)]
        # Two subnets are either nested or disjoint, and in this order the outer one comes first.
        if widest is not None and widest[0].overlaps(subnet):
            others.append(((name, widest[1]), Range(widest[0], f"network {widest[1]}")))
        else:
            widest = (subnet, name)
        for involved, other in others:
            problem = f"network {name}: subnet {subnet} overlaps {other.subnet} of {other.owner}"
            yield involved, other, f"{problem}. Choose a free subnet, or omit the subnet to let the swarm choose one"


def misplaced_gateways(name: str, fields: Fields) -> Iterator[str]:
    """Yield an error for each gateway that is not a usable address of its subnet."""
    for text, gateway in fields["subnets"].items():
        subnet, address = _parsed(text), _parsed(gateway)
        if subnet is not None and address is not None and not _is_usable(address.network_address, subnet):
            yield f"network {name}: gateway {gateway} is not a usable address of {subnet}. Correct or remove the gateway"


def lacking_subnets(networks: Mapping[str, Fields], pools: Sequence[IPv4Network], size: int) -> int:
    """Return how many networks without a declared subnet would get none from the swarm's address pool."""
    needed_subnets = sum(not fields["subnets"] for fields in networks.values()) + (INGRESS not in networks)
    blocks = (s.supernet(new_prefix=min(size, s.prefixlen)) for fields in networks.values() for s in subnets_of(fields))
    used = sum(
        min(block.num_addresses, pool.num_addresses)
        for block in collapse_addresses(blocks)
        for pool in pools
        if block.overlaps(pool)
    )
    return max(0, needed_subnets - ((sum(pool.num_addresses for pool in pools) - used) >> (32 - size)))


def uses(
    networks: Mapping[str, Fields], services: Mapping[str, ServiceSpec], nodes: Sequence[DeclaredNode], size: int
) -> dict[str, Use]:
    """Return the address usage of each overlay network, including ingress. ``size`` is the default prefix length."""
    attached: dict[str, dict[str, ServiceSpec]] = {name: {} for name in (*networks, INGRESS)}
    for service, spec in services.items():
        for network in networks_of(spec) & attached.keys():
            attached[network][service] = spec
    found = {}
    for name, members in attached.items():
        subnets = subnets_of(networks[name]) if name in networks else []
        sizes = [subnet.num_addresses for subnet in subnets] or [1 << (32 - size)]
        tasks, spread, certain = 0, 0, set[str]()
        for service, spec in members.items():
            if spec.is_job:
                continue  # A job's tasks release their addresses when they finish.
            possible = schedulable_nodes(spec, nodes)
            count = sum(demand_of(service, spec, possible).tasks.values()) if possible else 0
            tasks += count
            # The scheduler prefers the node with the fewest tasks of the service.
            spread = max(spread, min(count, len(possible)))
            if count >= len(possible):
                certain.update(node.name for node in possible)
        found[name] = Use(
            subnets=names(map(str, subnets)) if subnets else f"a /{size} of cluster.addressPool",
            usable=sum((total - 2 if total > 2 else total) - 1 for total in sizes),
            tasks=tasks,
            virtual=sum(spec.has_virtual_ip for spec in members.values()),
            nodes=len(nodes) if name == INGRESS else max(spread, len(certain)),
            services=tuple(sorted(members)),
        )
    return found


def networks_of(spec: ServiceSpec) -> set[str]:
    """Return the networks in which a service's tasks have an address, including ingress."""
    return {*spec.networks, INGRESS} if spec.uses_ingress else {*spec.networks}


def too_small(name: str, use: Use) -> str:
    """Return the error for a network that has fewer addresses than its services need."""
    needed = use.usable - use.spare
    where = " under overlays.ingress" if name == INGRESS else ""
    return (
        f"network {name}: {use.subnets} has {counted(use.usable, 'usable address', 'usable addresses')}, "
        f"but {names(use.services) or 'the nodes'} "
        f"would need {needed} (tasks {use.tasks}, virtual IPs {use.virtual}, nodes {use.nodes}). "
        f"Declare a subnet of /{32 - (needed + 3).bit_length()} or larger{where}, or fewer replicas"
    )


def _parsed(text: str) -> IPv4Network | None:
    try:
        found = ip_network(text, strict=False)
    except ValueError:
        return None
    return found if isinstance(found, IPv4Network) else None


def _is_usable(address: IPv4Address, subnet: IPv4Network) -> bool:
    ends = (subnet.network_address, subnet.broadcast_address) if subnet.num_addresses > 2 else ()
    return address in subnet and address not in ends
