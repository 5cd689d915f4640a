"""Proxmox VE high availability: a VM starts on another host when its own fails, and moves back afterwards."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import pulumi
import pulumi_proxmoxve as pve

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node, Settings

STOPPED = "stopped"


def register(
    settings: Settings,
    node: Node,
    ha: schema.Ha,
    machines: Mapping[str, pve.VmLegacy],
    provider: pve.Provider,
    parent: pulumi.Resource,
) -> pve.Haresource:
    """Put a node's VM under HA, with the holder of its data disk, which is never started but must move with it.

    ``machines`` are these VMs by name, the node's first. Each node has its own affinity rule, so that excluding the node
    excludes the rule. Returns the HA resource of the node's VM.
    """
    found = [
        pve.Haresource(
            name,
            resource_id=vm.id.apply(lambda vm_id: f"vm:{vm_id}"),
            state=ha.state if ha.state == "ignored" or name == node.name else STOPPED,
            group=ha.group,
            max_restart=ha.max_restart,
            max_relocate=ha.max_relocate,
            opts=pulumi.ResourceOptions(
                parent=parent,
                provider=provider,
                # A rebuilt VM leaves HA first: Proxmox VE deletes the HA resource together with the VM.
                delete_before_replace=True,
                replace_on_changes=["resourceId"],
                ignore_changes=["comment", "failback", *_undeclared(ha)],
            ),
        )
        for name, vm in machines.items()
    ]
    if ha.group is None:
        _rule(
            settings,
            node.name,
            found,
            provider,
            parent,
            type="node-affinity",
            # One preferred host, and no order among the others: with that Proxmox VE refuses to keep managers apart.
            nodes={node.host: 1},
        )
    return found[0]


def keep_apart(
    settings: Settings, managers: Sequence[pve.Haresource | None], provider: pve.Provider, parent: pulumi.Resource
) -> None:
    """Keep managers on different hosts.

    The rule needs a spare host, or a manager whose host fails could start nowhere. It is also left out if two managers
    are declared on one host, or one is not under HA with rules.
    """
    kept = [resource for resource in managers if resource is not None]
    homes = {node.host for node in settings.manager_vms if node.ha and node.ha.group is None}
    if 1 < len(kept) == len(managers) == len(homes) < len(settings.proxmox.hosts):
        _rule(settings, "managers", kept, provider, parent, type="resource-affinity", affinity="negative")


def _undeclared(ha: schema.Ha) -> list[str]:
    """The limits that are not declared, which users may set in Proxmox VE."""
    limits = {"maxRestart": ha.max_restart, "maxRelocate": ha.max_relocate}
    return [name for name, value in limits.items() if value is None]


def _rule(
    settings: Settings,
    name: str,
    resources: Sequence[pve.Haresource],
    provider: pve.Provider,
    parent: pulumi.Resource,
    *,
    type: str,
    nodes: Mapping[str, int] | None = None,
    affinity: str | None = None,
) -> pve.Harule:
    return pve.Harule(
        name,
        # A rule id has no dots and does not start with a digit.
        rule=re.sub("[^a-z0-9_-]", "-", f"swarm-{settings.marker}-{name}"),
        type=type,
        resources=[resource.resource_id for resource in resources],
        nodes=nodes,
        affinity=affinity,
        opts=pulumi.ResourceOptions(
            parent=parent,
            provider=provider,
            delete_before_replace=True,
            replace_on_changes=["resources"],  # a machine that leaves HA is taken out of the rules as well
            ignore_changes=["comment", "disable"],
        ),
    )
