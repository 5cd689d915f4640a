"""Apply a node's declared labels and availability, and read them back to detect drift.

A manual drain takes precedence: the label with its reason is kept, and the node stays drained. Every node also
gets its name as a label, and a label for each datum whose home it is.
"""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.engine import nodes, offline_label
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import KEY_LABEL, Node
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.services import built_images


def apply(engine: EngineApi, node_id: str, spec: MemberSpec, deadline: Deadline) -> None:
    """Set a node's declared labels and availability through a manager's ``engine``. Raises EngineError, NoManager."""

    def change(node: Node) -> Node:
        kept = {key: value for key, value in node.labels.items() if key not in spec.undeclared} if spec.adopted else {}
        kept.pop(offline_label.LABEL, None)
        internal = {offline_label.LABEL: "true"} if spec.target.may_be_offline else {}
        if spec.shared or spec.target.by_name:
            internal[KEY_LABEL] = spec.target.fingerprint
        name = spec.target.node
        if (former := node.labels.get(nodes.NAME_LABEL, name)) != name:
            homes.rename_node(engine, former, name, deadline)
        # A home is recorded before its node is labeled, so the node's version also protects this read.
        internal |= {nodes.NAME_LABEL: name, **homes.labels_for(name, homes.read(engine, deadline))}
        return with_declared(node, {**homes.without_own_labels(kept), **spec.labels, **internal}, spec.availability)

    nodes.edit(engine, node_id, change, deadline)


def supply_images(swarm: Swarm, engine: EngineApi, node: Node, spec: MemberSpec) -> None:
    """Give a node the built images that it may need once it has its declared role and labels. Raises OperationError."""
    labels = {**node.labels, **spec.labels, nodes.NAME_LABEL: spec.target.node}
    built_images.supply(swarm, engine, node.changed(role=spec.role, labels=labels), spec.target)


def mark_may_be_offline(engine: EngineApi, node_id: str, deadline: Deadline) -> None:
    """Add the may-be-offline label to a node, if the node still exists. Raises EngineError, NoManager."""

    def change(node: Node) -> Node:
        return node.changed(labels={**node.labels, offline_label.LABEL: "true"})

    if nodes.get(engine, node_id, deadline) is not None:
        nodes.edit(engine, node_id, change, deadline)


def with_declared(node: Node, labels: Mapping[str, str], availability: str) -> Node:
    """Return the node with these labels and this availability, preserving a manual drain."""
    if (reason := manual_drain.reason_of(node)) is not None:
        return node.changed(labels={**labels, manual_drain.LABEL: reason}, availability="drain")
    return node.changed(labels=labels, availability=availability)


def observed(node: Node, spec: MemberSpec) -> tuple[str, dict[str, str]]:
    """Return a node's actual availability and labels, ignoring a manual drain and an adopted node's unmanaged labels."""
    labels = homes.without_own_labels(node.labels)
    availability = node.availability
    if labels.pop(manual_drain.LABEL, None) is not None and availability == "drain":
        availability = spec.availability
    if spec.adopted:
        labels = {key: value for key, value in labels.items() if key in spec.labels}
    return availability, labels
