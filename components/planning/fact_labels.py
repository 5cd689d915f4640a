"""Evaluate the nodes' label rules before any resource is declared, so that a changed fact is a changed input.

This needs no refresh, so it also works under plain Pulumi. A node that has not joined yet is read by its ``Member``.
"""

from __future__ import annotations

from collections.abc import Container

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.host import label_facts
from proxmox_swarm.providers.base.inputs import target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.role_labels import CAN_BECOME_LEADER, may_lead
from proxmox_swarm.state import State
from proxmox_swarm.state.swarm import RecordedMember
from proxmox_swarm.swarm.engine.parallel import map_parallel

#: The timeout for an SSH login, in seconds.
CONNECT_TIMEOUT = 5.0


def find(settings: Settings, state: State, skipped: Container[str]) -> dict[str, dict[str, str]]:
    """Return the labels that the rules produce, by member. A ``skipped`` or unreachable node keeps its last labels."""
    members = state.members
    rules = {name: node.rules_in_force for name, node in settings.nodes.items() if name in members}
    found = {name: _recorded_labels(members[name], own) for name, own in rules.items() if own}
    # Skip unhealthy nodes: the refresh has already waited for them, and their Member reads the facts during the repair.
    to_read = [name for name in found if name not in skipped and members[name].verdict in ("ok", "drifted")]
    if not to_read or (pulumi.runtime.is_dry_run() and not has_credentials(settings)):
        return found

    def read(name: str) -> label_facts.Facts | HostError:
        try:
            return label_facts.read(target(members[name].outputs), rules[name], CONNECT_TIMEOUT)
        except HostError as error:
            return error

    for name, facts in zip(to_read, map_parallel(read, to_read), strict=True):
        if isinstance(facts, label_facts.Facts):
            found[name] = facts.labels(rules[name], found[name])
            for warning in facts.warnings:
                pulumi.log.warn(f"{name}: {warning}")
        elif not settings.nodes[name].may_be_offline:
            cause = facts.cause.partition("\n")[0]
            pulumi.log.warn(
                f"{name}: could not read the facts for its label rules ({cause}), so it keeps the labels of the last `up`"
            )
    return found


def warn_of_leaders(settings: Settings) -> None:
    """Warn about managers that are labeled as not eligible for leadership, which Swarm cannot enforce."""
    if names := [node.name for node in settings.managers if not may_lead(node.labels)]:
        pulumi.log.warn(
            f'{", ".join(names)}: {CAN_BECOME_LEADER} is "false", but Swarm cannot enforce this label: any manager can '
            "be elected leader. To keep a node from becoming the leader, make it a worker"
        )


def _recorded_labels(member: RecordedMember, rules: label_facts.Rules) -> dict[str, str]:
    """Return the rule labels that the last ``up`` set. The actual labels would include manual changes."""
    return {label: value for label, value in member.declared.labels.items() if label in rules}
