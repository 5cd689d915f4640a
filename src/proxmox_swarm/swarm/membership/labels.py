"""A node's labels and availability: written as declared, and read back to be compared with what is declared.

A manual drain wins over both: its reason is a label too, which stays, and the node stays drained.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes, offline_label
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec


def apply(engine: EngineApi, node_id: str, spec: MemberSpec, limit: Deadline) -> None:
    """Give a node its declared labels and availability, through a manager's ``engine``. Raises EngineError, NoManager."""

    def change(node_spec: dict[str, Any]) -> None:
        found = node_spec.get("Labels") or {}
        kept = {key: value for key, value in found.items() if key not in spec.undeclared} if spec.adopted else {}
        kept.pop(offline_label.LABEL, None)
        own = {offline_label.LABEL: "true"} if spec.target.may_be_offline else {}
        if spec.shared or spec.target.by_name:
            own[nodes.KEY_LABEL] = spec.target.fingerprint
        write(node_spec, {**kept, **spec.labels, **own}, spec.availability)

    nodes.update(engine, node_id, change, limit)


def mark_may_be_offline(engine: EngineApi, node_id: str, limit: Deadline) -> None:
    """Add that one label to a node, if the swarm still has it. Raises EngineError, NoManager."""

    def change(node_spec: dict[str, Any]) -> None:
        node_spec["Labels"] = {**(node_spec.get("Labels") or {}), offline_label.LABEL: "true"}

    if nodes.get(engine, node_id, limit) is not None:
        nodes.update(engine, node_id, change, limit)


def write(node_spec: dict[str, Any], labels: Mapping[str, str], availability: str) -> None:
    """Put labels and availability into a node's spec, as far as a manual drain lets them."""
    reason = (node_spec.get("Labels") or {}).get(manual_drain.LABEL)
    node_spec["Labels"] = dict(labels) if reason is None else {**labels, manual_drain.LABEL: reason}
    node_spec["Availability"] = availability if reason is None else "drain"


def observed(node: Json, spec: MemberSpec) -> tuple[str, dict[str, str]]:
    """Availability and labels of a node, without what is no drift: a manual drain, and an adopted node's own labels."""
    labels = nodes.labels_of(node)
    availability = nodes.availability_of(node)
    if labels.pop(manual_drain.LABEL, None) is not None and availability == "drain":
        availability = spec.availability
    if spec.adopted:
        labels = {key: value for key, value in labels.items() if key in spec.labels}
    return availability, labels
