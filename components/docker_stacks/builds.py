"""Declare the images that a Docker stack builds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict
from typing import cast

import pulumi

from proxmox_swarm.components import login
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose import capacity, checks
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workloads.images import Images


def declare(
    stack: StackSpec,
    swarm: SwarmRef,
    parent: pulumi.Resource,
    *,
    secrets: Mapping[str, pulumi.Input[str]],
    registries: Mapping[str, login.Login],
    timeout: int,
    after: list[pulumi.Resource],
) -> list[pulumi.Resource]:
    """Return the resource that the stack's services wait for, if it builds an image. Raises pulumi.RunError."""
    if not (users := {name: spec for name, spec in stack.service_specs.items() if spec.image in stack.builds}):
        return []
    enforce(checks.missing_build_secrets(stack, secrets))
    services = {name: {"image": s.image, "constraints": [*map(str, s.constraints)]} for name, s in users.items()}
    recipes = {image: asdict(recipe) for image, recipe in stack.builds.items()}
    for image, recipe in stack.builds.items():
        recipes[image]["secrets"] |= {key: secrets[name] for key, name in recipe.external_secrets.items()}
    logins = {login.server(host): pulumi.Output.concat(r.username, ":", r.password) for host, r in registries.items()}
    eligible = {node.name for spec in users.values() for node in capacity.schedulable_nodes(spec, swarm.declared)}
    managers = [node.name for node in swarm.declared if node.role == "manager"]
    images = Images(
        stack=stack.name,
        managers=swarm.managers,
        cluster_id=swarm.cluster_id,
        nodes=swarm.nodes,
        services=pulumi.Output.secret(services) if stack.hides(services) else services,
        engines={name: cast(Member, swarm.members[name]).engine_id for name in managers},
        timeout=timeout,
        sources={"recipes": recipes, "logins": logins},
        opts=swarm.child_options(parent, *after, *swarm.after_nodes(eligible)),
    )
    return [images]
