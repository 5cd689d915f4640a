"""The hooks of a node: before it joins, while it is a member, and after each `up`."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any

import pulumi

from proxmox_swarm.components.base.dependencies import detached
from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.hook import AfterUp, BeforeJoin, InSwarm
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.schema import Hooks


def before_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare the ``beforeJoin`` hooks."""
    resources: list[pulumi.Resource] = []
    for name, hooks in _declared_hooks(node):
        if hooks.before_join:
            resources.append(
                BeforeJoin(name, run=hooks.before_join, **_common_arguments(node, hooks, [*after, *resources]))
            )
    return resources


def after_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare the ``afterJoin`` and ``beforeLeave`` hooks."""
    resources: list[pulumi.Resource] = []
    for name, hooks in _declared_hooks(node):
        if hooks.after_join or hooks.before_leave:
            common = _common_arguments(node, hooks, [*after, *resources])
            resources.append(InSwarm(name, run=hooks.after_join, undo=hooks.before_leave, **common))
    return resources


def after_up(
    nodes: Mapping[str, FeatureNode],
    members: Mapping[str, Member],
    services: Sequence[Service],
    excluded: Container[str] = (),
) -> None:
    """Declare the ``afterUp`` hooks, which run again when members or services change.

    The cluster's hook runs on the first manager. Only the first node's hooks depend on every member and service. The other
    nodes' hooks depend on the first hook, so that the state does not list every service for each node.
    """
    written = [service.written for service in services]
    first: list[pulumi.Resource] = []
    for node in nodes.values():
        own: list[pulumi.Resource] = []
        for name, hooks in _declared_hooks(node):
            if hooks.after_up and (hooks is node.spec.hooks or node.name == node.settings.managers[0].name):
                trigger = pulumi.Output.all(*(member.node_id for member in members.values()), *written).apply(_digest)
                parts = pulumi.Output.all(sorted(members), *written).apply(_digest)
                inputs = {"there": trigger, "parts": parts}
                after = [members[node.name], *first] if first else [*members.values(), *services]
                common = _common_arguments(node, hooks, [*after, *own])
                own.append(AfterUp(name, run=hooks.after_up, **(detached(inputs) if first else inputs), **common))
        if not first and node.name not in excluded:  # The hook of an excluded node may never have been created.
            first = own[:1]


def _declared_hooks(node: FeatureNode) -> Iterator[tuple[str, Hooks]]:
    """Yield the cluster's hooks, then the node's own hooks, each with the name of their resources."""
    if node.settings.cluster.hooks:
        yield f"{node.name}:cluster", node.settings.cluster.hooks
    if node.spec.hooks:
        yield node.name, node.spec.hooks


def _common_arguments(node: FeatureNode, hooks: Hooks, after: Resources) -> dict[str, Any]:
    """Return the arguments that all hook resources take."""
    return {
        "at": node.feature_inputs,
        "timeout": hooks.timeout,
        "local": hooks.local,
        "env": hooks.env,
        "secrets": {name: node.settings.typed_secret(secret) or "" for name, secret in hooks.secrets.items()},
        "opts": node.options(after, always_remove=True),
    }


def _digest(values: list[Any]) -> str:
    return hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()
