"""Rules about label rules, and about the labels that limit a node's role."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.settings.errors import Path, Problem, show
from proxmox_swarm.settings.parse import Draft, HostDraft, NodeDraft
from proxmox_swarm.settings.role_labels import CAN_BECOME_LEADER, CAN_BECOME_MANAGER, may_manage
from proxmox_swarm.settings.schema import LabelRule
from proxmox_swarm.settings.translate import alias, missing_key

#: The facts that take each key of a rule.
_TAKEN_BY = {"at_least": ("cpus", "memory", "gpus"), "vendor": ("gpus",), "path": ("data",)}
_NEEDS = {"memory": "at_least", "data": "path"}
_ROLE_LABELS = (CAN_BECOME_MANAGER, CAN_BECOME_LEADER)


def check(draft: Draft) -> Iterator[Problem]:
    """All rules about labels. A pool's mistake is the same problem for each of its nodes, and is reported once."""
    for node in draft.members.values():
        yield from _role_labels(node)
        for label, rule in node.spec.label_rules.items():
            yield from _rule(node.paths[f"label_rules.{label}"], label, rule)


def _role_labels(node: NodeDraft | HostDraft) -> Iterator[Problem]:
    labels = node.spec.labels
    for label in _ROLE_LABELS:
        if labels.get(label, "true") not in ("true", "false"):
            path = node.paths[f"labels.{label}"]
            yield Problem(path, show(labels[label]), "not an accepted value", '"true" or "false", in quotes')
    if node.spec.role == "manager" and not may_manage(labels):
        yield Problem(
            node.paths[f"labels.{CAN_BECOME_MANAGER}"],
            show("false"),
            f"{node.name} is declared a manager, and this label forbids that",
            '"true" for a manager',
            f'Make {node.name} a worker, or give it the label {CAN_BECOME_MANAGER}: "true"',
        )


def _rule(path: Path, label: str, rule: LabelRule) -> Iterator[Problem]:
    if label in _ROLE_LABELS:
        yield Problem(path, None, "this label is checked before any node is read", "this label under `labels`")
    if (needed := _NEEDS.get(rule.fact)) and getattr(rule, needed) is None:
        yield missing_key(LabelRule, path, needed)
    for field, facts in _TAKEN_BY.items():
        if getattr(rule, field) is not None and rule.fact not in facts:
            why = f"the fact {rule.fact} does not take this key"
            yield Problem((*path, alias(LabelRule, field)), None, why, f"this key with the fact {' or '.join(facts)}")
