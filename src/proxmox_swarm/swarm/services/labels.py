"""Labels of services that the Docker CLI or this program reads; no task restarts for them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

#: The stack that a service, network, secret or config belongs to, as `docker stack` marks it.
STACK = "com.docker.stack.namespace"
#: How many running tasks are enough while no node can take the others.
ACCEPT = "proxmox-swarm.accept"
#: "external": somebody else scales the service once it is deployed, by hand or with an autoscaler.
REPLICAS = "proxmox-swarm.replicas"
EXTERNAL = "external"
#: "true": `stacks update --auto` takes the service along.
AUTO_UPDATE = "proxmox-swarm.auto-update"
#: "anywhere": the service may start on a node where its local volumes are empty, as a cache may.
VOLUMES = "proxmox-swarm.volumes"
ANYWHERE = "anywhere"
#: Whether a task that exits with 0 has done its work ("one-shot") or leaves the service down ("long-running").
LIFETIME = "proxmox-swarm.lifetime"
ONE_SHOT = "one-shot"
LONG_RUNNING = "long-running"
#: The name of a service that was made by hand, and goes on as it was made: see :mod:`proxmox_swarm.compose.manual_services`.
BY_HAND = "proxmox-swarm.made-by-hand"


def has_external_replicas(fields: Mapping[str, Any]) -> bool:
    """Whether a service's number of tasks is left as it is in the swarm; from its fields, see :mod:`service_spec`."""
    labels = fields.get("labels")
    scaled = isinstance(labels, Mapping) and labels.get(REPLICAS) == EXTERNAL
    return scaled and fields.get("mode", "replicated") == "replicated"


def objections(labels: object) -> list[str]:
    """What is wrong with labels of ours, which would be without any effect."""
    if not isinstance(labels, Mapping):  # not known yet
        return []
    accepted = {
        REPLICAS: (EXTERNAL,),
        AUTO_UPDATE: ("true", "false"),
        VOLUMES: (ANYWHERE,),
        LIFETIME: (ONE_SHOT, LONG_RUNNING),
    }
    return [
        f"the deploy label {label} is {labels[label]!r}, but has to be {' or '.join(map(repr, values))}"
        for label, values in accepted.items()
        if label in labels and labels[label] not in values
    ]
