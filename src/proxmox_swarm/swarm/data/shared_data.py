"""Decide from their specs which tasks write to the same data, and where the engine would let them do so at once.

The engine starts a task at most a minute after it has asked the previous one to stop, in a stop-first update, a rollback
and a drain (swarmkit manager/orchestrator/restart/restart.go, DelayStart and defaultOldTaskTimeout).
:mod:`proxmox_swarm.swarm.services.one_writer` acts on these decisions.
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.swarm.data import mounts, templates
from proxmox_swarm.swarm.data.home_choice import is_anywhere, is_single
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.template_view import TaskTemplate

#: The longest stop_grace_period, in seconds, that fits into the engine's minute. A node needs time to receive the
#: request, and waits 2 s before it signals the container (moby daemon/cluster/executor/container/controller.go).
SHORT_GRACE = 50.0


def written(template: TaskTemplate, service: str = "") -> list[Mount]:
    """Return the mounts in which a task writes data that a later task can use too."""
    lasting = (mount for mount in mounts.of_template(template, service) if not mount.read_only and not mount.per_task)
    return [mount for mount in lasting if mount.place() not in (Place.SYSTEM, Place.TEMPORARY)]


def any_overlap(used: Sequence[Mount], others: Sequence[Mount]) -> bool:
    """Return whether two lists of mounts have data in common."""
    return any(mount.overlaps(other) for mount in used for other in others)


def is_shared(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether two services write to the same data."""
    return any_overlap(written(one.template, one.name), written(other.template, other.name))


def exclusive(spec: ServiceSpec) -> list[Mount]:
    """Return the data that only one task of a service may write to at a time.

    A service allows several writers if it is start-first, or if it declares that all its replicas share the data.
    """

    def is_for_all_replicas(mount: Mount) -> bool:
        is_common = mount.place() is Place.SHARED or is_anywhere(spec)
        return is_common and not is_single(spec) and not templates.is_template(str(mount.folders))

    if spec.update_policy.starts_first:
        return []
    return [mount for mount in written(spec.template, spec.name) if not is_for_all_replicas(mount)]


def stops_slowly(template: TaskTemplate) -> bool:
    """Return whether a task may still run when the engine stops waiting for it."""
    return template.stop_grace_period > SHORT_GRACE


def would_overlap(old: TaskTemplate, new: ServiceSpec) -> bool:
    """Return whether the engine could start a task of ``new`` on data that only a stopping task of ``old`` may write to."""
    # The engine's automatic rollback would replace the new tasks in turn.
    may_return = new.update_policy.failure_action == "rollback" and stops_slowly(new.template)
    is_slow = stops_slowly(old) or may_return
    return is_slow and not new.is_job and new.replicas > 0 and any_overlap(written(old, new.name), exclusive(new))


def rolls(spec: ServiceSpec, tasks: int) -> bool:
    """Return whether some of a service's tasks keep running while an update replaces the others."""
    return 0 < spec.update_policy.parallelism < tasks


def reachable_elsewhere(spec: ServiceSpec) -> list[Mount]:
    """Return the exclusive data that a task on another node may use too. A plain volume belongs to its node."""
    found = exclusive(spec) if spec.mode == "replicated" else []
    return [mount for mount in found if mount.path or mount.options or mount.driver != "local" or mount.swarm_scope]
