"""Choose the range of a new swarm's overlay networks."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import IPv4Network

from proxmox_swarm.common.errors import CommandError

#: The last is reserved for benchmarks (RFC 2544), so it is free even where all private ranges are routed.
CANDIDATES = ("10.201.0.0/16", "10.101.0.0/16", "172.31.0.0/16", "198.18.0.0/16")


def free_pool(used: Collection[IPv4Network]) -> str:
    """The first range that overlaps none of these networks. Raises CommandError."""
    for pool in CANDIDATES:
        if not any(IPv4Network(pool).overlaps(other) for other in used):
            return pool
    raise CommandError(f"none of {', '.join(CANDIDATES)} is free for overlay networks")
