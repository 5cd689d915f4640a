"""Register recorded resources that a run with ``--target`` leaves unchanged, so that its targets can refer to them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress

import pulumi

from proxmox_swarm.providers.workarounds import own_state
from proxmox_swarm.state import Urn
from proxmox_swarm.state.deploy_scope import Kept

_OUTPUTS = ("cluster_id", "node_id", "engine_id", "network_id", "labels", "description")


def register(
    resources: Iterable[Kept], known: dict[str, pulumi.Resource], after: Sequence[pulumi.Resource] = ()
) -> None:
    """Register the resources after those in ``known``, which is keyed by URN, and add them to it.

    Pulumi ignores their inputs and options, and copies their records together with those of their unregistered
    dependencies. Two such copies at once can store a resource before its dependency, which makes the state invalid
    (pkg/resource/deploy/step_generator.go, getDependencySteps; seen with 3.259). They therefore go one at a time.
    """
    earlier = [*known.values(), *after]
    for kept in resources:
        if (urn := Urn(kept.urn)) in known:
            continue
        opts = pulumi.ResourceOptions(parent=known.get(kept.parent), depends_on=once_registered(earlier))
        if kept.custom:
            known[urn] = pulumi.CustomResource(urn.type, urn.name, dict.fromkeys(_OUTPUTS), opts)
        else:
            known[urn] = pulumi.ComponentResource(urn.type, urn.name, None, opts)
        earlier = [known[urn]]


def wait_for(resources: Sequence[pulumi.Resource]) -> None:
    """Return when the resources are registered, so that the user's program does not register its own among them."""
    with suppress(Exception):  # Pulumi reports the resource that failed.
        own_state.wait_for(once_registered(resources).future())


def once_registered(resources: Sequence[pulumi.Resource]) -> pulumi.Output[Sequence[pulumi.Resource]]:
    """Return a ``depends_on`` that waits for these resources themselves. A plain one waits for a component's children."""

    async def wait() -> Sequence[pulumi.Resource]:
        for resource in resources:
            await resource.urn.future()
        return []

    return pulumi.Output.from_input(wait())
