"""Settings of the nodes' firewall, as written."""

from __future__ import annotations

from proxmox_swarm.settings.schema.types import Keys, Port, Source, key

ANYONE = ["0.0.0.0/0", "::/0"]
ADDRESSES = "a list of addresses and subnets, such as [192.168.0.0/16]"


class Allow(Keys):
    """`os.firewall.allow`: ports that are open, and to whom."""

    ports: list[Port] = key(
        "Published ports, and those of the node itself.",
        "a list of ports, 80 or 53/udp",
        example="[80, 443, 53/udp]",
        min_length=1,
    )
    sources: list[Source] = key(
        "Who reaches them.",
        ADDRESSES,
        default=ANYONE,
        example="[192.168.0.0/16]",
        otherwise="anyone",
        called="from",
        min_length=1,
    )


class Firewall(Keys):
    """`os.firewall`: what nodes accept from outside, on published ports too. [Example](operations.md#firewall)"""

    allow: list[Allow] = key(
        "Open ports.",
        "a list of mappings with ports and from",
        default=list,
        example="[{ports: [80, 443]}, {ports: [9443], from: [192.168.0.0/16]}]",
    )
    ssh: list[Source] = key(
        "Who may log in, and ping. `up` takes rules back that would lock it out itself.",
        ADDRESSES,
        default=ANYONE,
        example="[192.168.2.0/24]",
        otherwise="anyone",
        min_length=1,
    )
    proxmox: bool = key(
        "The same rules in each VM's firewall in Proxmox VE, too. Not with imported machines.",
        "true or false",
        default=False,
        example="true",
    )

    @property
    def open(self) -> dict[str, list[str]]:
        """For everything that is open, ``80/tcp`` or ``ping``, the subnets that reach it."""
        return self.open_with(22)

    def open_with(self, ssh_port: int) -> dict[str, list[str]]:
        """As :attr:`open`, for a node with this SSH port."""
        found: dict[str, list[str]] = {"ping": list(self.ssh), f"{ssh_port}/tcp": list(self.ssh)}
        for entry in self.allow:
            for port in entry.ports:
                found[port] = list(dict.fromkeys([*found.get(port, ()), *entry.sources]))
        return found
