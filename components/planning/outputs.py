"""The outputs of the Pulumi stack, for users and other projects. Names are stable. Only the unlock keys are secret."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pulumi

from proxmox_swarm.components.nodes.cluster_nodes import ClusterNodes
from proxmox_swarm.components.workloads import Workloads
from proxmox_swarm.host.target import SSH_PORT, known_hosts_name
from proxmox_swarm.settings.model import AnyNode
from proxmox_swarm.state.outputs import StackOutputs

#: The outputs that ``deploy`` copies from the state. A program cannot see which outputs are secret, so it lists them.
_OF_THE_CLUSTER = (
    *("clusterId", "caDigest", "managerAddresses", "ingressAddresses", "nodes", "undeclared"),
    *("sshUser", "sshHostKeys", "sshKnownHosts", "access", "dockerContext"),
)


def outputs(cluster: ClusterNodes, workloads: Workloads) -> dict[str, Any]:
    """Return the outputs of the Pulumi stack, by name. docs/reference.md describes each output."""
    settings = cluster.settings
    ref = cluster.ref()
    first = settings.managers[0]
    port = "" if first.port == SSH_PORT else f":{first.port}"
    down = sorted(settings.stacks.keys() - workloads.stacks.keys())
    return {
        "clusterId": cluster.cluster.cluster_id,
        "caDigest": cluster.ca.ca_digest,
        "managerAddresses": [node.address for node in settings.managers],
        "ingressAddresses": [node.address for node in settings.nodes.values()],
        "nodes": [_node(cluster, node) for node in settings.nodes.values() if node.name in cluster.members],
        "undeclared": cluster.undeclared.nodes,
        "sshUser": settings.access.user if settings.vms else first.user,
        "sshHostKeys": cluster.host_keys,
        "sshKnownHosts": [
            pulumi.Output.concat(known_hosts_name(node.address, node.port), " ", cluster.host_keys[node.name])
            for node in settings.nodes.values()
        ],
        "access": {"managers": ref.managers, "nodes": ref.nodes},
        "stacks": {name: stack.services for name, stack in workloads.stacks.items()},
        **({"stacksDown": down} if down else {}),
        "resources": workloads.resources,
        "unlockKey": pulumi.Output.secret(cluster.autolock.key),
        "previousUnlockKey": pulumi.Output.secret(cluster.autolock.previous_key),
        "dockerContext": f"docker context create {settings.marker} "
        f"--docker host=ssh://{first.user}@{first.address}{port}",
    }


def after_deploy(last: StackOutputs, stacks: Mapping[str, Any], resources: pulumi.Input[Any]) -> dict[str, Any]:
    """Return the last outputs, with the services of these Docker stacks. A user's program exports its own again."""
    values, down = last.values, sorted({*last.values.get("stacksDown", ())} - stacks.keys())
    return {
        **{key: values[key] for key in _OF_THE_CLUSTER if key in values},
        **{key: pulumi.Output.secret(values.get(key)) for key in ("unlockKey", "previousUnlockKey")},
        "stacks": {**values.get("stacks", {}), **stacks},
        **({"stacksDown": down} if down else {}),
        "resources": resources,
    }


def _node(cluster: ClusterNodes, node: AnyNode) -> dict[str, Any]:
    member = cluster.members[node.name]
    return {
        "name": node.name,
        "id": member.node_id,
        "engineId": member.engine_id,
        "role": member.role,
        "availability": member.availability,
        "address": node.address,
        "pool": node.pool,
        **cluster.nodes[node.name].machine.outputs,
        "labels": member.labels,
        "verdict": member.verdict,
        "detail": member.detail,
    }
