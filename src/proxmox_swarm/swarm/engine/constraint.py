"""Parse and evaluate placement constraints as the scheduler does (swarmkit manager/constraint/constraint.go)."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from proxmox_swarm.swarm.engine.node_view import Node

_KEY = re.compile(r"[a-zA-Z_][\w.-]+", re.ASCII)
_VALUE = re.compile(r"[\w\t\n\f\r :.*()?+\[\]\\^$|/-]+", re.ASCII)
_LABEL_KEY = re.compile(r"(node\.labels|engine\.labels)\.(.+)", re.IGNORECASE)
_ATTRIBUTES: dict[str, Callable[[Node], str]] = {
    "node.id": lambda node: node.id,
    "node.hostname": lambda node: node.hostname,
    "node.ip": lambda node: node.heartbeat_address,
    "node.role": lambda node: node.role,
    "node.platform.os": lambda node: node.os,
    "node.platform.arch": lambda node: node.architecture,
}


@dataclass(frozen=True)
class NodeKey:
    """The property of a node that a constraint or a placement preference names.

    ``attribute`` is in lower case: ``node.role`` and so on, or ``node.labels`` or ``engine.labels`` with the ``label``,
    which is case-sensitive. It is "" if the scheduler does not know the key.
    """

    attribute: str = ""
    label: str = ""

    @staticmethod
    def parse(text: str) -> NodeKey:
        """Parse a key such as ``node.labels.zone``."""
        if found := _LABEL_KEY.fullmatch(text):
            return NodeKey(found[1].lower(), found[2])
        return NodeKey(text.lower() if text.lower() in _ATTRIBUTES else "")

    @property
    def node_label(self) -> str:
        """The label's name if the key is ``node.labels.<name>``, otherwise ""."""
        return self.label if self.attribute == "node.labels" else ""

    def value_on(self, node: Node) -> str:
        """Return the node's value for a known key. A missing label has the value ""."""
        if self.label:
            return (node.labels if self.node_label else node.engine_labels).get(self.label, "")
        return _ATTRIBUTES[self.attribute](node)


@dataclass(frozen=True)
class Constraint:
    """A placement constraint. ``text`` is its spelling in the spec, and ``equal`` is true for the operator ``==``.

    A constraint that the engine rejects has only its text.
    """

    text: str
    key: NodeKey = NodeKey()
    equal: bool = False
    value: str = ""

    @staticmethod
    def parse(text: str) -> Constraint:
        """Parse any text. ``is_valid`` tells whether it is a constraint."""
        key, operator, value = (part.strip() for part in text.partition("==" if "==" in text else "!="))
        if not (_KEY.fullmatch(key) and _VALUE.fullmatch(value)):
            return Constraint(text)
        return Constraint(text, NodeKey.parse(key), operator == "==", value)

    @property
    def is_valid(self) -> bool:
        """Whether the engine accepts the syntax. It also accepts unknown keys."""
        return bool(self.value)

    @property
    def is_supported(self) -> bool:
        """Whether the constraint is valid and the scheduler knows its key. Otherwise it matches no node."""
        return bool(self.key.attribute)

    def matches(self, node: Node) -> bool:
        """Return whether the node satisfies the constraint. Values are compared without regard to case."""
        if not self.is_supported:
            return False
        actual = self.key.value_on(node)
        if self.key.attribute != "node.ip":
            return (actual.lower() == self.value.lower()) == self.equal
        try:
            return _covers(self.value, actual) == self.equal
        except ValueError:  # A malformed address matches no node, with either operator.
            return False

    def with_key(self, key: str) -> Constraint:
        """Return a valid constraint with another key, and the rest of its spelling unchanged."""
        return Constraint.parse(_KEY.sub(key, self.text, count=1))

    def __str__(self) -> str:
        return self.text


def _covers(wanted: str, actual: str) -> bool:
    """Return whether an address, or a subnet in CIDR notation, includes the actual address. Raises ValueError."""
    address, is_subnet, bits = wanted.partition("/")
    if is_subnet and not bits.isdigit():  # Python accepts a netmask here, but Go does not.
        raise ValueError(wanted)
    subnet = ip_network(wanted if is_subnet else _address(address), strict=False)
    return bool(actual) and _address(actual) in subnet


def _address(text: str) -> IPv4Address | IPv6Address:
    """Parse an address. As in Go, an IPv4 address equals its IPv6 form."""
    address = ip_address(text)
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
