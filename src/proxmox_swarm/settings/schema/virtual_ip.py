"""The virtual IP of the managers."""

from __future__ import annotations

from proxmox_swarm.settings.schema.types import Address4, Keys, Maybe, key


class VirtualIp(Keys):
    """`cluster.virtualIp`: one address for everybody outside, held by a manager that works, by keepalived (VRRP)."""

    address: Address4 = key(
        "The address. If its manager fails, another takes it within seconds.",
        "a free address on the managers' first network",
        example="192.168.4.20",
    )
    port: Maybe[int] = key(
        "The port that must answer on a manager for it to hold the address, such as your proxy's.",
        "a whole number, 1 to 65535",
        default=None,
        example="443",
        otherwise="Docker alone",
        ge=1,
        le=65535,
    )
