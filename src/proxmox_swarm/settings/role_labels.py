"""The node labels that say which role a node may have. Their values are "true" and "false"; a missing one is "true"."""

from __future__ import annotations

from collections.abc import Mapping

CAN_BECOME_MANAGER = "CAN_BECOME_MANAGER"
#: Only a statement of intent: Raft may elect any manager.
CAN_BECOME_LEADER = "CAN_BECOME_LEADER"


def may_manage(labels: Mapping[str, str]) -> bool:
    """Whether a node with these labels may be a manager."""
    return labels.get(CAN_BECOME_MANAGER) != "false"


def may_lead(labels: Mapping[str, str]) -> bool:
    """Whether a node with these labels is meant to be the leader at times."""
    return labels.get(CAN_BECOME_LEADER) != "false"
