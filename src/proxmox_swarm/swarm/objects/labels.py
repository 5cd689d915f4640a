"""Service labels that the Docker CLI or proxmox-swarm reads. Changing them restarts no task."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.swarm.engine.service_view import STACK as STACK
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The number of running tasks that is sufficient when no node can run the remaining ones.
ACCEPT = "proxmox-swarm.accept"
#: "external": after the first deployment, a user or an autoscaler controls the number of replicas.
REPLICAS = "proxmox-swarm.replicas"
EXTERNAL = "external"
#: "true": `stacks update --auto` updates the service's image.
AUTO_UPDATE = "proxmox-swarm.auto-update"
#: "anywhere": the service may start on a node where its local volumes are empty, for example because they are a cache.
VOLUMES = "proxmox-swarm.volumes"
ANYWHERE = "anywhere"
#: Whether a task that exits with 0 has done its work ("one-shot") or leaves the service down ("long-running").
LIFETIME = "proxmox-swarm.lifetime"
ONE_SHOT = "one-shot"
LONG_RUNNING = "long-running"
#: The original name of a manually created service that keeps its spec; see :mod:`proxmox_swarm.compose.manual_services`.
BY_HAND = "proxmox-swarm.made-by-hand"
#: The number of replicas that a service had before a drain added one; see :mod:`extra_task`.
EXTRA_TASK = "proxmox-swarm.replicas-before-drain"
#: The service from which `run` made this temporary one.
ONE_OFF = "proxmox-swarm.run"
#: The data whose dump this temporary service loads.
LOADS_DUMP = "proxmox-swarm.loads-dump"
#: The number of replicas that a service had before a restore stopped it.
STOPPED = "proxmox-swarm.replicas-before-restore"
#: Marks a job that must run again because its data was replaced. The value is its former ``max_concurrent``.
DUE = "proxmox-swarm.due"
#: Whether a job runs again if a restore or a move has replaced its work. By default, only a migration does.
AFTER_RESTORE = "proxmox-swarm.after-restore"
RUN, SKIP = "run", "skip"
#: A global service cannot be scaled, so a restore stops it with a constraint that no node meets.
_NOWHERE = "node.labels.proxmox-swarm.restore==finished"
#: Marks the service of the Docker stack `backup`.
BACKUP_AGENT = "proxmox-swarm.backup-agent"
#: How a service's data is backed up. This is a container label, because a worker cannot read a service's labels.
BACKUP = "proxmox-swarm.backup"


def stopped(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec of a service while its data is restored."""
    spec = spec.with_labels({**spec.labels, STOPPED: str(spec.replicas)})
    return spec.with_constraints([*spec.constraints, _NOWHERE]) if spec.is_global else spec.with_replicas(0)


def without_temporary(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec as it was before a drain or a restore scaled it. If it was scaled since, it keeps that number."""
    spec = spec.released()
    labels = dict(spec.labels)
    if (before := labels.pop(STOPPED, None)) is not None:
        if spec.is_global:
            return spec.with_constraints(c for c in spec.constraints if c.text != _NOWHERE).with_labels(labels)
        return spec.with_replicas(spec.replicas or int(before)).with_labels(labels)
    if (before := labels.pop(EXTRA_TASK, None)) is None:
        return spec
    return (spec.with_replicas(int(before)) if before == str(spec.replicas - 1) else spec).with_labels(labels)


def accepted_tasks(spec: ServiceSpec) -> int | None:
    """Return the number in a service's ``ACCEPT`` label, or None if it needs all its tasks."""
    accept = spec.labels.get(ACCEPT)
    return int(accept) if accept else None


def has_external_replicas(fields: Mapping[str, Any]) -> bool:
    """Return whether a service's replica count is controlled externally. For ``fields``, see :mod:`service_spec`."""
    labels = fields.get("labels")
    scaled = isinstance(labels, Mapping) and labels.get(REPLICAS) == EXTERNAL
    return scaled and fields.get("mode", "replicated") == "replicated"


def objections(labels: object) -> list[str]:
    """Return an error for each ``proxmox-swarm.*`` label with an invalid value, which would otherwise be ignored."""
    if not isinstance(labels, Mapping):  # The labels are an unknown Pulumi output.
        return []
    accepted = {
        REPLICAS: (EXTERNAL,),
        AUTO_UPDATE: ("true", "false"),
        VOLUMES: (ANYWHERE,),
        LIFETIME: (ONE_SHOT, LONG_RUNNING),
        AFTER_RESTORE: (RUN, SKIP),
    }
    return [
        f"the deploy label {label} is {labels[label]!r}, but must be {' or '.join(map(repr, values))}"
        for label, values in accepted.items()
        if label in labels and labels[label] not in values
    ]
