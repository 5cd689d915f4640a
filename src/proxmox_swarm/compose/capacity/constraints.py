"""Evaluate a service's placement constraints against the declared nodes, before any node exists.

The rules are the scheduler's (:mod:`proxmox_swarm.swarm.engine.constraint`). A constraint on something that only a running
node can report, such as its architecture, counts as satisfied.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from proxmox_swarm.common.plural import form
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.nodes import NAME_LABEL
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.template_view import Resources

NANO = 1_000_000_000
GIB = 1 << 30
#: The minimum number of bytes that Debian's kernel reserves for itself on a small machine.
_KERNEL = 48 << 20
#: The capacity assumed for a node of unknown size, so that no reservation is rejected because of it.
_UNLIMITED = 1 << 62
_FORM = (
    "node.role, node.hostname, node.labels.<name>, node.id, node.ip, node.platform.os, node.platform.arch or "
    "engine.labels.<name>, then == or !=, then a value"
)


@dataclass(frozen=True)
class DeclaredNode:
    """A node as the settings declare it. ``memory`` is in GiB. An ``adopted`` node may have undeclared labels.

    ``own_hostname`` is None if the host name equals ``name``, and "" while it is unknown. ``cpu`` and ``memory`` are None
    while they are unknown; ``measured`` is true if the node's engine reported them. ``ruled`` contains the labels that label
    rules set, each with its last known value or None. The current run may change them, so they count as unknown.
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
        """The node's host name, or its name in the settings while the host name is unknown."""
        return self.own_hostname or self.name

    def with_findings(self, labels: Mapping[str, str], description: Mapping[str, Any] | None) -> DeclaredNode:
        """Return the node with the values of its rule-based labels, and with its member's ``description`` output, if any."""
        node = replace(self, ruled={label: labels.get(label) for label in self.ruled})
        if not description:
            return node
        cpu, memory = int(description["cpu"]), description["memory"] / GIB
        return replace(node, cpu=cpu, memory=memory, measured=True, own_hostname=description["hostname"])

    def with_last_labels(self) -> DeclaredNode:
        """Return the node with its rule-based labels at their last known values. Use this for warnings and totals only."""
        read = {label: value for label, value in self.ruled.items() if value is not None}
        return replace(self, labels={**self.labels, **read}, ruled=dict.fromkeys(self.ruled.keys() - read.keys()))

    @property
    def capacity(self) -> Resources:
        """The resources that the node's engine reports, or will report."""
        if self.cpu is None or self.memory is None:
            return Resources(_UNLIMITED, _UNLIMITED)
        return Resources(self.cpu * NANO, int(self.memory * GIB) if self.measured else _usable_memory(self.memory))

    def as_listed(self) -> Node:
        """Return the node as the managers will list it, with the fields that are already known."""
        cpu, memory = self.capacity
        node = Node.planned(self.name, self.hostname, nano_cpus=cpu, memory_bytes=memory)
        return node.changed(
            role=self.role, availability=self.availability, labels={**self.labels, NAME_LABEL: self.name}
        )


def matching_nodes(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """Return the nodes that satisfy, or may satisfy, all of a service's constraints.

    If some node matches the host name constraints, nodes with an unknown host name are assumed not to match them.
    """
    constraints = spec.constraints
    by_name = [constraint for constraint in constraints if constraint.key.attribute == "node.hostname"]
    named = [node for node in nodes if all(constraint.matches(node.as_listed()) for constraint in by_name)]
    return [node for node in named or nodes if all(satisfies(constraint, node) for constraint in constraints)]


def schedulable_nodes(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """Return the matching nodes that are neither drained nor paused."""
    return [node for node in matching_nodes(spec, nodes) if node.availability == "active"]


def likely_nodes(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> list[DeclaredNode]:
    """Return the matching nodes, assuming that no declared label was also set manually on another node.

    The result is a guess, so never use it to reject a deployment.
    """
    declared = {label for node in nodes for label in node.labels}
    decided = [constraint for constraint in spec.constraints if constraint.key.label in declared]
    matching = matching_nodes(spec, nodes)
    return [node for node in matching if all(satisfies(one, replace(node, adopted=False)) for one in decided)]


def allowed_nodes(spec: ServiceSpec, nodes: Sequence[DeclaredNode], live: Mapping[str, Node]) -> list[str]:
    """Return the names of the matching nodes. A ``live`` node decides the constraints that the settings cannot."""

    def allows(node: DeclaredNode) -> bool:
        unknown = [constraint for constraint in spec.constraints if not is_known(constraint, node)]
        return node.name not in live or all(constraint.matches(live[node.name]) for constraint in unknown)

    return [node.name for node in matching_nodes(spec, nodes) if allows(node)]


def accept_host_names(body: Json, nodes: Sequence[DeclaredNode]) -> None:
    """Change a constraint on the node's name, in place, to one on the host name if only a host has that name.

    Settings may give a host name for the node variables of the shipped stacks.
    """
    host_names = {node.hostname.casefold() for node in nodes} - {node.name.casefold() for node in nodes}
    for index, constraint in enumerate(ServiceSpec(body).constraints):
        if constraint.key.label == NAME_LABEL and constraint.value.casefold() in host_names:
            body["TaskTemplate"]["Placement"]["Constraints"][index] = constraint.with_key("node.hostname").text


def explain_invalid(constraint: Constraint) -> str:
    """Describe the syntax that a constraint must have."""
    return f"{constraint.text!r} is not a valid constraint. Expected {_FORM}"


def is_possible(constraint: Constraint) -> bool:
    """Return whether a node that is added or changed later could satisfy the constraint."""
    if constraint.key.attribute == "node.role" and constraint.equal:
        return constraint.value.casefold() in ("manager", "worker")
    return constraint.is_supported


def is_known(constraint: Constraint, node: DeclaredNode) -> bool:
    """Return whether the settings are enough to decide if the node satisfies the constraint."""
    if not constraint.is_supported:
        return True  # the engine rejects it on any node
    if label := constraint.key.node_label:
        return label == NAME_LABEL or (label not in node.ruled and (label in node.labels or not node.adopted))
    key = constraint.key.attribute
    return key == "node.role" or (key == "node.hostname" and node.own_hostname != "")


def satisfies(constraint: Constraint, node: DeclaredNode) -> bool:
    """Return whether the node satisfies the constraint, or might satisfy it once it is running."""
    return not is_known(constraint, node) or constraint.matches(node.as_listed())


def explain_no_match(constraints: Sequence[Constraint], nodes: Sequence[DeclaredNode]) -> str:
    """Explain which constraint excludes all nodes, and what values the nodes have. Return "" if any node matches."""
    # Prefer a constraint that matches no node at all. Otherwise the constraints exclude each other: report the last one.
    ordered = sorted(constraints, key=lambda constraint: any(satisfies(constraint, node) for node in nodes))
    remaining, earlier = list(nodes), list[str]()
    for constraint in ordered:
        matching = [node for node in remaining if satisfies(constraint, node)]
        if not matching:
            return _explain(constraint, remaining, earlier, nodes)
        if len(matching) < len(remaining):
            earlier.append(constraint.text)
        remaining = matching
    return ""


def names(nodes: Iterable[DeclaredNode | str]) -> str:
    """Format nodes, services or ports as a list in a sentence."""
    return ", ".join(node if isinstance(node, str) else node.name for node in nodes)


def _explain(
    constraint: Constraint, remaining: Sequence[DeclaredNode], earlier: Sequence[str], nodes: Sequence[DeclaredNode]
) -> str:
    if not constraint.is_supported:
        return explain_invalid(constraint)
    if constraint.key.attribute == "node.hostname":
        word, candidates = constraint.value, {node.hostname for node in nodes}
        actual = names(
            n.name if n.hostname == n.name else f"{n.name} has the host name {n.hostname}" for n in remaining
        )
        if any(node.name == word != node.hostname for node in remaining):
            # A similar host name would belong to another computer.
            actual, word = f"{actual}. To select that node, use node.labels.{NAME_LABEL} == {word}", ""
    elif constraint.key.label == NAME_LABEL:
        actual, word, candidates = names(remaining), constraint.value, {node.name for node in nodes}
    else:
        actual, word, candidates = (
            _group_by_value(remaining, constraint.key.label),
            constraint.key.label,
            {key for n in nodes for key in (*n.labels, *n.ruled)},
        )
    among = f" with {' and '.join(earlier)}" if earlier else ""
    close = difflib.get_close_matches(word, sorted(candidates), n=1) if word and word not in candidates else []
    return f"no node{among} matches {constraint}: {actual}{f'. Did you mean {close[0]}?' if close else ''}"


def _group_by_value(nodes: Sequence[DeclaredNode], label: str) -> str:
    """Describe the nodes grouped by their value of a label, or by their role if ``label`` is empty."""
    groups: dict[str, list[str]] = {}
    for node in nodes:
        value = f"role {node.role}" if not label else f"{label}={node.labels[label]}" if label in node.labels else ""
        groups.setdefault(value or "no such label", []).append(node.name)
    return "; ".join(
        f"{names(members)} {form(members, 'has', 'have')} {description}" for description, members in groups.items()
    )


def _usable_memory(memory: float) -> int:
    """Return the bytes that an engine reports on a machine with ``memory`` GiB. The kernel reserves at least 1/64."""
    return int(memory * GIB * 63 / 64) - _KERNEL
