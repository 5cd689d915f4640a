"""Machines under Proxmox VE's high availability: started on another host when theirs dies, and moved home afterwards."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import pulumi
import pulumi_proxmoxve as pve

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.model import Node, Settings

STOPPED = "stopped"


def keep(
    settings: Settings,
    node: Node,
    ha: schema.Ha,
    machines: Mapping[str, pve.VmLegacy],
    provider: pve.Provider,
    parent: pulumi.Resource,
) -> pve.Haresource:
    """Put a node's machine under HA, and the owner of its data disk, which is never started but has to come along.

    ``machines`` are these, by their names, the node's own first. They prefer the node's host; the rule is the node's own, so
    that it is left alone with it. Returns the resource of the node's machine.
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
                # A machine that is made anew leaves HA first: Proxmox VE drops what it knows of it together with the machine.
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
    """Have no two managers on one host, if there is a host to spare: else one whose host dies would start nowhere.

    Nor where two are declared on one host, or some are not under HA with rules.
    """
    kept = [resource for resource in managers if resource is not None]
    homes = {node.host for node in settings.managers if node.ha and node.ha.group is None}
    if 1 < len(kept) == len(managers) == len(homes) < len(settings.proxmox.hosts):
        _rule(settings, "managers", kept, provider, parent, type="resource-affinity", affinity="negative")


def _undeclared(ha: schema.Ha) -> list[str]:
    """What people may set in Proxmox VE itself."""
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
        # What Proxmox VE takes as an id has neither dots nor a digit in front.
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
