"""Read the labels of the nodes' rules before any resource is declared, so that a changed fact is a changed input.

This needs no refresh, so it works under plain Pulumi too. A node that has not joined is read by its ``Member``.
"""

from __future__ import annotations

import asyncio
from collections.abc import Container

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.components.internal.recorded import Outputs, Recorded
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.host import label_facts
from proxmox_swarm.providers.support.base import target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.role_labels import CAN_BECOME_LEADER, may_lead
from proxmox_swarm.swarm.engine.parallel import all_answers

#: Seconds to log in.
CONNECT_TIMEOUT = 5.0


async def find(settings: Settings, recorded: Recorded, skipped: Container[str]) -> dict[str, dict[str, str]]:
    """The labels of its rules for each member that has any. One that is ``skipped`` or does not answer keeps its own."""
    members = recorded.of("Member")
    rules = {name: node.rules_in_force for name, node in settings.nodes.items() if name in members}
    found = {name: _last(members[name], own) for name, own in rules.items() if own}
    # The refresh has waited for the others already, and their Member reads them when it repairs them.
    asked = [name for name in found if name not in skipped and members[name].get("verdict") in ("ok", "drifted")]
    if not asked or (pulumi.runtime.is_dry_run() and not has_credentials(settings)):
        return found

    def read(name: str) -> label_facts.Facts | HostError:
        try:
            return label_facts.read(target(members[name]), rules[name], CONNECT_TIMEOUT)
        except HostError as error:
            return error

    for name, facts in zip(asked, await asyncio.to_thread(all_answers, read, asked), strict=True):
        if isinstance(facts, label_facts.Facts):
            found[name] = facts.labels(rules[name], found[name])
            for warning in facts.warnings:
                pulumi.log.warn(f"{name}: {warning}")
        elif not settings.nodes[name].may_be_offline:
            why = facts.cause.partition("\n")[0]
            pulumi.log.warn(f"{name}: its facts were not read ({why}), so it keeps the labels of the last `up`")
    return found


def warn_of_leaders(settings: Settings) -> None:
    """Warn about managers whose label says that they must not lead."""
    if names := [node.name for node in settings.managers if not may_lead(node.labels)]:
        pulumi.log.warn(
            f'{", ".join(names)}: {CAN_BECOME_LEADER} is "false", but Swarm cannot enforce who leads: any manager can be '
            "elected. To keep a node from leading, make it a worker"
        )


def _last(member: Outputs, rules: label_facts.Rules) -> dict[str, str]:
    """What the last ``up`` set. The output ``labels`` would have a change that was made by hand."""
    labels = (member.get("declared") or member).get("labels") or {}
    return {label: value for label, value in labels.items() if label in rules}
