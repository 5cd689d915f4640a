"""Apply a node's declared labels and availability, and read them back to detect drift.

A manual drain takes precedence: the label with its reason is kept, and the node stays drained. Every node also
gets its name as a label, and a label for each datum whose home it is.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes, offline_label
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.objects import homes


def apply(engine: EngineApi, node_id: str, spec: MemberSpec, limit: Deadline) -> None:
    """Set a node's declared labels and availability through a manager's ``engine``. Raises EngineError, NoManager."""

    def change(node_spec: dict[str, Any]) -> None:
        actual = node_spec.get("Labels") or {}
        kept = {key: value for key, value in actual.items() if key not in spec.undeclared} if spec.adopted else {}
        kept.pop(offline_label.LABEL, None)
        internal = {offline_label.LABEL: "true"} if spec.target.may_be_offline else {}
        if spec.shared or spec.target.by_name:
            internal[nodes.KEY_LABEL] = spec.target.fingerprint
        name = spec.target.node
        if (former := actual.get(nodes.NAME_LABEL, name)) != name:
            homes.rename_node(engine, former, name, limit)
        # A home is recorded before its node is labeled, so the node's version also protects this read.
        internal |= {nodes.NAME_LABEL: name, **homes.labels_for(name, homes.read(engine, limit))}
        write(node_spec, {**homes.without_own_labels(kept), **spec.labels, **internal}, spec.availability)

    nodes.update(engine, node_id, change, limit)


def mark_may_be_offline(engine: EngineApi, node_id: str, limit: Deadline) -> None:
    """Add the may-be-offline label to a node, if the node still exists. Raises EngineError, NoManager."""

    def change(node_spec: dict[str, Any]) -> None:
        node_spec["Labels"] = {**(node_spec.get("Labels") or {}), offline_label.LABEL: "true"}

    if nodes.get(engine, node_id, limit) is not None:
        nodes.update(engine, node_id, change, limit)


def write(node_spec: dict[str, Any], labels: Mapping[str, str], availability: str) -> None:
    """Set the labels and availability in a node spec, preserving a manual drain."""
    reason = (node_spec.get("Labels") or {}).get(manual_drain.LABEL)
    node_spec["Labels"] = dict(labels) if reason is None else {**labels, manual_drain.LABEL: reason}
    node_spec["Availability"] = availability if reason is None else "drain"


def observed(node: Json, spec: MemberSpec) -> tuple[str, dict[str, str]]:
    """Return a node's actual availability and labels, ignoring a manual drain and an adopted node's unmanaged labels."""
    labels = homes.without_own_labels(nodes.labels_of(node))
    availability = nodes.availability_of(node)
    if labels.pop(manual_drain.LABEL, None) is not None and availability == "drain":
        availability = spec.availability
    if spec.adopted:
        labels = {key: value for key, value in labels.items() if key in spec.labels}
    return availability, labels
