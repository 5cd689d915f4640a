"""Keep the lists of dependencies short. The state stores each dependency of each resource as a whole URN."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pulumi

from proxmox_swarm.state import Kind


def on_all_nodes(cluster: pulumi.ComponentResource, undeclared: pulumi.Resource) -> list[pulumi.Input[pulumi.Resource]]:
    """Return two dependencies that have the effect of one on each member.

    ``undeclared`` depends on every member. That orders creations and updates, and extends protection, ``--target`` and
    ``--exclude`` to them. Deletions are ordered only by direct dependencies, but there a component counts as all its
    children (pkg/resource/graph, DependenciesOf, 3.259). So a service is deleted before a node that the same run removes.
    """

    async def component() -> pulumi.Resource:
        # Given the component itself, the SDK would list its children.
        opts = pulumi.ResourceOptions(urn=await cluster.urn.future())
        return pulumi.CustomResource(Kind.SWARM_CLUSTER, cluster.pulumi_resource_name, None, opts)

    return [undeclared, pulumi.Output.from_input(component())]


def detached(value: Any) -> Any:
    """Return the same value without its dependencies. A resource waits for it, but records no dependency for it."""
    if isinstance(value, Mapping):
        return {key: detached(inner) for key, inner in value.items()}
    if not isinstance(value, pulumi.Output):
        return value

    async def resolved() -> Any:
        found = await value.future() if await value.is_known() else pulumi.UNKNOWN
        return pulumi.Output.secret(found) if await value.is_secret() else found

    return pulumi.Output.from_input(resolved())
