"""The declared nodes that a service's constraints allow, before any node exists.

The rules are the scheduler's (:mod:`proxmox_swarm.swarm.services.placement`). What only a running node can tell, such as its
architecture, counts as fulfilled.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services import placement

NANO = 1_000_000_000
GIB = 1 << 30
#: Bytes that Debian's kernel has for itself in a small machine, at the least.
_KERNEL = 48 << 20
#: What a node of unknown size is listed with, so that no reservation is refused for it.
_UNLIMITED = 1 << 62
_CONSTRAINT = re.compile(
    r"\s*(?P<key>node\.(?:id|ip|hostname|role|platform\.(?:os|arch))|(?:node|engine)\.labels\.(?P<label>[\w.-]+))"
    r"\s*(?P<operator>==|!=)\s*(?P<value>\S(?:.*\S)?)\s*",
    re.IGNORECASE | re.DOTALL,
)
#: What the engine reads as a constraint, whether a node can fulfil it or not (swarmkit manager/constraint/constraint.go).
_KEY = re.compile(r"[a-zA-Z_][\w.-]+", re.ASCII)
_VALUE = re.compile(r"[\w\t\n\f\r :.*()?+\[\]\\^$|/-]+", re.ASCII)
_FORM = (
    "node.role, node.hostname, node.labels.<name>, node.id, node.ip, node.platform.os, node.platform.arch or "
    "engine.labels.<name>, then == or !=, then a value"
)


@dataclass(frozen=True)
class DeclaredNode:
    """A node as the settings declare it; ``memory`` in GiB. An ``adopted`` one may have labels that are not declared.

    ``own_hostname`` is the host name that it keeps: None if that is its ``name``, "" while it is not known. ``cpu`` and
    ``memory`` are None while they are not known; if they are ``measured``, the node's engine has reported them. ``ruled`` has
    the labels of its rules, each with its latest value if it was read. The run may change those, so they count as unknown.
    """

    name: str
    role: Literal["manager", "worker"]
    availability: Literal["active", "pause", "drain"]
    labels: Mapping[str, str]
    cpu: int | None
    memory: float | None
    adopted: bool
    own_hostname: str | None = None
    measured: bool = False
    ruled: Mapping[str, str | None] = field(default_factory=dict)

    @property
    def hostname(self) -> str:
        """Its host name; while that is not known, the most likely one."""
        return self.own_hostname or self.name

    def with_findings(self, labels: Mapping[str, str], description: Mapping[str, Any] | None) -> DeclaredNode:
        """The node with the values of its rules' labels, and its member's output ``description`` if it has one."""
        node = replace(self, ruled={label: labels.get(label) for label in self.ruled})
        if not description:
            return node
        cpu, memory = int(description["cpu"]), description["memory"] / GIB
        return replace(node, cpu=cpu, memory=memory, measured=True, own_hostname=description["hostname"])

    def as_read(self) -> DeclaredNode:
        """The node if the labels of its rules keep their latest values. For warnings and totals, never for a refusal."""
        read = {label: value for label, value in self.ruled.items() if value is not None}
        return replace(self, labels={**self.labels, **read}, ruled=dict.fromkeys(self.ruled.keys() - read.keys()))

    def as_listed(self) -> Json:
        """The node as ``GET /nodes`` will list it, as far as that is known."""
        cpu = memory = _UNLIMITED
        if self.cpu is not None and self.memory is not None:
            cpu, memory = self.cpu * NANO, int(self.memory * GIB) if self.measured else _usable_memory(self.memory)
        return {
            "ID": self.name,
            "Spec": {"Role": self.role, "Availability": self.availability, "Labels": dict(self.labels)},
            "Description": {
                "Hostname": self.hostname,
                "Resources": {"NanoCPUs": cpu, "MemoryBytes": memory},
            },
            "Status": {"State": "ready"},
        }


def matching_nodes(spec: Json, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """The nodes that satisfy, or may satisfy, all of a service's constraints.

    A node whose host name is not known is assumed to have another one than a node that matches by name.
    """
    by_name = [constraint for constraint in constraints_of(spec) if _key(constraint) == "node.hostname"]
    named = [node for node in nodes if all(_matches(constraint, node) for constraint in by_name)]
    return [node for node in named or nodes if all(fulfils(constraint, node) for constraint in constraints_of(spec))]


def schedulable_nodes(spec: Json, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """The matching nodes that are neither drained nor paused."""
    return [node for node in matching_nodes(spec, nodes) if node.availability == "active"]


def likely_nodes(spec: Json, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """The matching nodes, if no label that the settings give to one node was set by hand on another. Never for a refusal."""
    declared = {label for node in nodes for label in node.labels}
    parsed = (_CONSTRAINT.fullmatch(constraint) for constraint in constraints_of(spec))
    decided = [found.string for found in parsed if found and found["label"] in declared]
    matching = matching_nodes(spec, nodes)
    return [node for node in matching if all(fulfils(one, replace(node, adopted=False)) for one in decided)]


def constraints_of(spec: Json) -> list[str]:
    """A service's constraints."""
    return list(placement.placement_of(spec).get("Constraints") or ())


def is_valid_constraint(constraint: str) -> bool:
    """Whether the engine accepts the constraint's syntax."""
    key, _, value = constraint.partition("==" if "==" in constraint else "!=")
    return bool(_KEY.fullmatch(key.strip()) and _VALUE.fullmatch(value.strip()))


def why_invalid(constraint: str) -> str:
    """Describe the syntax that a constraint must have."""
    return f"{constraint!r} is not a valid constraint. It takes {_FORM}"


def is_possible(constraint: str) -> bool:
    """Whether a node that is added or changed later could fulfil the constraint."""
    found = _CONSTRAINT.fullmatch(constraint)
    if found is None:
        return False
    is_role = found["key"].casefold() == "node.role" and found["operator"] == "=="
    return not is_role or found["value"].casefold() in ("manager", "worker")


def is_known(constraint: str, node: DeclaredNode) -> bool:
    """Whether the settings are enough to decide if the node satisfies the constraint."""
    found = _CONSTRAINT.fullmatch(constraint)
    if found is None:
        return True  # the engine rejects it on any node
    key = found["key"].casefold()
    if key.startswith("node.labels."):
        return found["label"] not in node.ruled and (found["label"] in node.labels or not node.adopted)
    return key == "node.role" or (key == "node.hostname" and node.own_hostname != "")


def fulfils(constraint: str, node: DeclaredNode) -> bool:
    """Whether the node fulfils the constraint, or may do so."""
    return not is_known(constraint, node) or _matches(constraint, node)


def _key(constraint: str) -> str:
    found = _CONSTRAINT.fullmatch(constraint)
    return found["key"].casefold() if found else ""


def _matches(constraint: str, node: DeclaredNode) -> bool:
    alone = {"TaskTemplate": {"Placement": {"Constraints": [constraint]}}}
    return _CONSTRAINT.fullmatch(constraint) is not None and placement.may_run(alone, node.as_listed())


def why_none(constraints: Sequence[str], nodes: Sequence[DeclaredNode]) -> str:
    """Which constraint excludes every node, and what the nodes have instead; empty when a node is left."""
    # A constraint that matches no node at all is named first; else they exclude each other, and the last one is named.
    ordered = sorted(constraints, key=lambda constraint: any(fulfils(constraint, node) for node in nodes))
    left, earlier = list(nodes), list[str]()
    for constraint in ordered:
        matching = [node for node in left if fulfils(constraint, node)]
        if not matching:
            return _explain(constraint, left, earlier, nodes)
        if len(matching) < len(left):
            earlier.append(constraint)
        left = matching
    return ""


def names(nodes: Iterable[DeclaredNode | str]) -> str:
    """Format nodes, services or ports as a list in a sentence."""
    return ", ".join(node if isinstance(node, str) else node.name for node in nodes)


def _explain(
    constraint: str, left: Sequence[DeclaredNode], earlier: Sequence[str], nodes: Sequence[DeclaredNode]
) -> str:
    found = _CONSTRAINT.fullmatch(constraint)
    if found is None:
        return why_invalid(constraint)
    if found["key"].casefold() == "node.hostname":
        word, known = found["value"], {node.hostname for node in nodes}
        actual = names(n.name if n.hostname == n.name else f"{n.name} has the host name {n.hostname}" for n in left)
        if any(node.name == word != node.hostname for node in left):
            actual += f". Give {word} a label, and use node.labels.<name>"
    else:
        actual, word, known = (
            _actual(left, found["label"]),
            found["label"],
            {key for n in nodes for key in (*n.labels, *n.ruled)},
        )
    among = f" with {' and '.join(earlier)}" if earlier else ""
    close = difflib.get_close_matches(word, sorted(known), n=1) if word and word not in known else []
    return f"no node{among} matches {constraint}: {actual}{f'. Did you mean {close[0]}?' if close else ''}"


def _actual(nodes: Sequence[DeclaredNode], label: str | None) -> str:
    """The nodes grouped by their value of a label, or by role."""
    groups: dict[str, list[str]] = {}
    for node in nodes:
        value = (
            f"role {node.role}" if label is None else f"{label}={node.labels[label]}" if label in node.labels else ""
        )
        groups.setdefault(value or "no such label", []).append(node.name)
    return "; ".join(f"{names(who)} {'has' if len(who) == 1 else 'have'} {what}" for what, who in groups.items())


def _usable_memory(memory: float) -> int:
    """The bytes that an engine offers on a machine with this many GiB. The kernel keeps at least a 64th."""
    return int(memory * GIB * 63 / 64) - _KERNEL
