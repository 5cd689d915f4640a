"""The outputs of the Pulumi stack, for users and other projects. Names are stable. Only the unlock keys are secret."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import pulumi
from pydantic.alias_generators import to_camel

from proxmox_swarm.components.base.attributes import once_ready
from proxmox_swarm.components.nodes.cluster_nodes import ClusterNodes
from proxmox_swarm.components.workloads import Workloads
from proxmox_swarm.host.target import SSH_PORT, Target, known_hosts_name
from proxmox_swarm.providers.workarounds import reserved_outputs
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.settings.model import AnyNode
from proxmox_swarm.state.outputs import StackOutputs

#: The outputs that ``deploy`` copies from the state. A program cannot see which outputs are secret, so it lists them.
_OF_THE_CLUSTER = (
    *("clusterId", "caDigest", "managerAddresses", "ingressAddresses", "nodes", "undeclared"),
    *("sshUser", "sshHostKeys", "sshKnownHosts", "access", "dockerContext"),
)
#: The outputs that the commands, the next run and ``SwarmRef.of`` read. A program cannot give them other values.
_RESERVED = ("nodes", "undeclared", "sshUser", "sshHostKeys", "sshKnownHosts", "access", "stacks")


class ClusterOutputs:
    """The outputs of a cluster as attributes. Each waits for the nodes, but a preview knows it as early as possible."""

    #: The ID of the swarm.
    cluster_id: pulumi.Output[str]
    #: The digest of the swarm's root CA.
    ca_digest: pulumi.Output[str]
    manager_addresses: pulumi.Output[list[str]]
    #: The addresses of all nodes, for a load balancer.
    ingress_addresses: pulumi.Output[list[str]]
    #: The stack output ``nodes``: the name, ID, role, address and labels of each node.
    node_details: pulumi.Output[list[dict[str, Any]]]
    ssh_user: pulumi.Output[str]
    ssh_host_keys: pulumi.Output[dict[str, str]]
    #: The nodes' host keys, as lines of a known-hosts file.
    ssh_known_hosts: pulumi.Output[list[str]]
    #: The ``ssh://`` URL of a manager's engine, for ``docker.Provider(host=...)`` or DOCKER_HOST.
    docker_host: pulumi.Output[str]
    #: The options with which ``ssh`` accepts only that manager's host key, for ``docker.Provider(ssh_opts=...)``.
    docker_ssh_opts: pulumi.Output[list[str]]
    #: The managers' unlock key, as a secret. It is empty without autolock.
    unlock_key: pulumi.Output[str]
    #: The names of the services of each Docker stack of the settings.
    services: pulumi.Output[dict[str, list[str]]]

    def _export(self, values: Mapping[str, Any], members: Iterable[pulumi.Resource]) -> None:
        """Export the outputs of the Pulumi stack, and set the attributes."""
        after, accepted = list(members), {key: [values.get(key)] for key in _RESERVED}
        for attribute in ClusterOutputs.__annotations__:
            key = {"node_details": "nodes", "services": "stacks"}.get(attribute, to_camel(attribute))
            setattr(self, attribute, once_ready(values.get(key), after))
            accepted.get(key, []).append(getattr(self, attribute))
        reserved_outputs.reserve(accepted)
        for key, value in values.items():
            pulumi.export(key, value)


def outputs(cluster: ClusterNodes, workloads: Workloads) -> dict[str, Any]:
    """Return the outputs of the Pulumi stack, by name. docs/reference.md describes each output."""
    settings = cluster.settings
    ref = cluster.ref()
    first = settings.managers[0]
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
        "dockerContext": f"docker context create {settings.marker} --docker host={_docker_host(first)}",
        "dockerHost": _docker_host(first),
        "dockerSshOpts": cluster.host_keys[first.name].apply(_ssh_options),
    }


def after_deploy(last: StackOutputs, stacks: Mapping[str, Any], resources: pulumi.Input[Any]) -> dict[str, Any]:
    """Return the last outputs, with the services of these Docker stacks. A user's program exports its own again."""
    values, down = last.values, sorted({*last.values.get("stacksDown", ())} - stacks.keys())
    first = Target.of(plain(values["access"]["managers"][0]))  # An earlier release has not recorded `dockerHost`.
    return {
        "dockerHost": _docker_host(first),
        "dockerSshOpts": _ssh_options(first.host_key),
        **{key: values[key] for key in _OF_THE_CLUSTER if key in values},
        **{key: pulumi.Output.secret(values.get(key)) for key in ("unlockKey", "previousUnlockKey")},
        "stacks": {**values.get("stacks", {}), **stacks},
        **({"stacksDown": down} if down else {}),
        "resources": resources,
    }


def _docker_host(manager: AnyNode | Target) -> str:
    return f"ssh://{manager.user}@{manager.address}" + ("" if manager.port == SSH_PORT else f":{manager.port}")


def _ssh_options(host_key: str) -> list[str]:
    """Return the options that pin a host key without a file, which another computer would not have (OpenSSH 8.5)."""
    alias, key = "proxmox-swarm-manager", " ".join(host_key.split()[:2])
    options = (
        "StrictHostKeyChecking=yes",
        "UserKnownHostsFile=/dev/null",
        "GlobalKnownHostsFile=/dev/null",
        f"HostKeyAlias={alias}",
        f"KnownHostsCommand=/bin/echo {alias} {key}",
    )
    return [word for option in options for word in ("-o", option)]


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
