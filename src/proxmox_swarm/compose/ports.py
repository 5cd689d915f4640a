"""The model of an entry in a service's ``ports`` (docker/go-connections nat/nat.go, ParsePortSpec)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address

from proxmox_swarm.compose.document import Items, Node, Scalar, Table

# Docker ignores anything after a second hyphen.
_RANGE = re.compile(r"0*([0-9]{1,5})(?:-0*([0-9]{1,5})(?:-.*)?)?", re.DOTALL)
_MAX_PORT = 65535


@dataclass(frozen=True)
class PortEntry:
    """One port or a range. The published port 0 is chosen by the engine, and the address "" stands for all addresses."""

    node: Scalar | Table
    address: str
    published: range
    target: range
    protocol: str

    @staticmethod
    def parse(node: Node) -> PortEntry | None:
        """Parse the short or the long syntax. Return None for an invalid entry, which the Docker CLI reports."""
        if isinstance(node, Items):
            return None
        if isinstance(node, Table):
            address, outer, inner, protocol = map(node.text, ("host_ip", "published", "target", "protocol"))
        else:
            address, outer, inner = ["", "", *node.text.rsplit(":", 2)][-3:]
            inner, protocol = [*inner.split("/"), ""][:2]
        published, target = _range(outer or "0"), _range(inner)
        if not published or not target or (outer and len(target) not in (1, len(published))):
            return None
        try:
            address = "" if not address or ip_address(address.strip("[]")).is_unspecified else address
        except ValueError:
            return None
        return PortEntry(node, address, published, target, protocol.lower() or "tcp")

    @property
    def count(self) -> int:
        """The number of ports that a swarm publishes for this entry."""
        return max(len(self.published), len(self.target))

    def pairs(self) -> Iterator[tuple[int, int]]:
        """Yield each published port with its port in the container."""
        for index in range(self.count):
            yield self.published[index % len(self.published)], self.target[index % len(self.target)]

    def single(self, published: int, target: int, address: str = "") -> Node:
        """Return the entry for one of the :meth:`pairs`, in this entry's syntax."""
        node = self.node
        if isinstance(node, Scalar):
            return replace(node, text=f"{address}:{published or ''}:{target}/{self.protocol}".lstrip(":"), plain=False)
        values = {"published": str(published), "target": str(target), "host_ip": address}
        return node.without(*values).updated({key: Scalar(text, node.place) for key, text in values.items() if text})


def _range(text: str) -> range:
    found = _RANGE.fullmatch(text)
    last = int(found[2] or found[1]) if found else 0
    return range(int(found[1]), last + 1) if found and last <= _MAX_PORT else range(0)
