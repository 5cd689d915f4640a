"""The settings that every node has, whatever it runs on."""

from __future__ import annotations

from typing import Any, Literal

from proxmox_swarm.settings.schema.hook import Hooks
from proxmox_swarm.settings.schema.label_rule import LabelRules
from proxmox_swarm.settings.schema.types import LABELS, Keys, Labels, LoginUser, Maybe, key


class Member(Keys):
    """The keys that pools, VMs and existing hosts share."""

    role: Literal["manager", "worker"] = key(
        "The nodes' role in the swarm.", "manager or worker", default="worker", example="manager"
    )
    availability: Literal["active", "pause", "drain"] = key(
        "Whether the scheduler gives the nodes tasks.", "active, pause or drain", default="active", example="drain"
    )
    labels: Labels = key(
        "Node labels for placement. Those of `default`, the pool and the node are added up, and the node's own win.",
        LABELS,
        default=dict,
        example='{storage: ssd, portainer.data: "true"}',
    )
    label_rules: LabelRules = key(
        "Labels whose values are read from the node. They add up like `labels`, and a label in `labels` wins over its rule.",
        "a mapping of label to rule; a label is named as in `labels`",
        default=dict,
        example="{CPU_COUNT: {fact: cpus}, HAS_DB_DATA: {fact: data, path: /srv/db}}",
    )
    hooks: Maybe[Hooks] = key(
        "Commands of your own.",
        "a mapping with beforeJoin, afterJoin and beforeLeave",
        default=None,
        example="{beforeJoin: apt-get install -y nfs-common}",
        otherwise="none",
    )
    user: LoginUser = key(
        "Existing hosts only: the SSH account. It is `root`, or has sudo without a password.",
        "a Linux user name: lower-case letters, digits, `_`, `-`, up to 32 characters",
        default=None,
        example="pi",
        otherwise="`access.user`",
    )
    port: int = key(
        "Existing hosts only: the SSH port.", "a whole number, 1 to 65535", default=22, example="2222", ge=1, le=65535
    )
    may_be_offline: bool = key(
        "Existing hosts only: the worker may be switched off. `up` skips it then, and applies its changes when it is back.",
        "true or false",
        default=False,
        example="true",
    )

    @property
    def rules_in_force(self) -> dict[str, dict[str, Any]]:
        """The label rules that no written label overrides, as plain values."""
        rules = self.label_rules.items()
        return {label: rule.model_dump(exclude_unset=True) for label, rule in rules if label not in self.labels}
