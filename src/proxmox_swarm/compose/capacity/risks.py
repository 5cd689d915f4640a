"""Warn in a preview about services that can run now but will cause problems later."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import form
from proxmox_swarm.compose.capacity.constraints import (
    DeclaredNode,
    explain_no_match,
    is_known,
    names,
    schedulable_nodes,
)
from proxmox_swarm.compose.capacity.demand import waits_for_a_node
from proxmox_swarm.compose.capacity.start_first import starts_first, without_room
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.swarm.data import task_loss
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.engine.nodes import NAME_LABEL
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import ANYWHERE, VOLUMES

_MIB = 1 << 20
#: The size above which a Raft snapshot is sent in chunks (swarmkit manager/state/raft/transport/peer.go).
_SNAPSHOT_CHUNK_SIZE = 4 * _MIB
#: The first affected and the first fixed engine version in which the leader corrupts those chunks or crashes
#: (moby/swarmkit#3231).
_AFFECTED_VERSIONS = ((29, 1, 0), (29, 5, 0))


def risks(
    stacks: Iterable[StackSpec], nodes: Sequence[DeclaredNode], engine: str | None, shared: Collection[str] = ()
) -> list[Finding]:
    """Return the warnings for stacks that can run. ``engine`` is the declared Docker Engine version, such as 29.8.2.

    ``shared`` lists the mount points of the declared network file systems.
    """
    stacks = list(stacks)
    services = [(name, spec) for stack in stacks for name, spec in stack.service_specs.items()]
    found = [
        f"{name}: {risk}"
        for name, spec in services
        for risk in (
            *_blocked_start_first(spec, nodes),
            *_without_effect(spec),
            *_without_tasks(spec, nodes),
            *_replicas_on_local_data(spec, nodes, shared),
            *of_data(spec, shared),
        )
    ]
    return [Finding.note(message) for message in (*found, *_large_snapshot(stacks, engine))]


def _blocked_start_first(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> Iterator[str]:
    """Warn if a later start-first update or rollback would have no room for its additional task."""
    for field, rollback in (("update_config", False), ("rollback_config", True)):
        if starts_first(spec, rollback=rollback) and (reasons := without_room(spec, nodes)):
            yield (
                f"deploy.{field}.order is start-first, but no node has room for a new task next to the old ones, so the "
                f"swarm would wait forever: {'; '.join(reasons)}. Set order: stop-first, which restarts no tasks"
            )


def _without_effect(spec: ServiceSpec) -> Iterator[str]:
    if spec.template.max_per_node and spec.is_global:
        yield (
            "deploy.placement.max_replicas_per_node has no effect in mode global: there is one task on each node. "
            "You can remove it without restarting any task"
        )


def _without_tasks(spec: ServiceSpec, nodes: Sequence[DeclaredNode]) -> Iterator[str]:
    if waits_for_a_node(spec, nodes):
        reason = explain_no_match(spec.constraints, nodes)
        yield f"the service has no tasks until a node matches its constraints: {reason}"


def of_data(spec: ServiceSpec, shared: Collection[str] = ()) -> Iterator[Finding]:
    """Yield the warnings about a service's data that do not depend on the nodes."""
    yield from (Finding.note(task_loss.warning(mount)) for mount in task_loss.per_task(spec, Survey()))
    written = [str(mount) for mount in needing_home(spec, shared) if not mount.read_only]
    if written and starts_first(spec) and not spec.is_job:
        yield Finding.note(
            f"deploy.update_config.order is start-first, so during an update two tasks write to {', '.join(written)} at "
            "the same time. Unless the application supports that, use order: stop-first, which restarts no tasks"
        )


def _replicas_on_local_data(spec: ServiceSpec, nodes: Sequence[DeclaredNode], shared: Collection[str]) -> Iterator[str]:
    """Warn about node-local data of several replicas: after a drain, a task starts without its data."""
    possible = schedulable_nodes(spec, nodes)
    if len(possible) > 1 and (data := task_loss.roaming(spec, shared)):
        pins = [c for c in spec.constraints if c.equal and not c.key.attribute.startswith("node.platform.")]
        # An undecided constraint may pin the service.
        if all(is_known(pin, node) for pin in pins for node in possible):
            yield (
                f"its replicas may run on {names(possible)}, and each node has its own {', '.join(map(str, data))}, unless "
                f"{form(data, 'that is', 'those are')} on a file server. After a drain, a task would start on another node "
                f"without its data. Use one replica, or set deploy.placement.constraints: [node.labels.{NAME_LABEL} == "
                f"NODE]. If the data is shared or may be lost, set the deploy label {VOLUMES}: {ANYWHERE}"
            )


def _large_snapshot(stacks: Sequence[StackSpec], engine: str | None) -> Iterator[str]:
    """Warn about large secrets and configs, which are part of the Raft snapshot that a lagging manager receives."""
    contents = [content for stack in stacks for content in (*stack.secrets.values(), *stack.configs.values())]
    total = sum(len(content.data) for content in contents)
    first, fixed = _AFFECTED_VERSIONS
    is_broken = engine is None or first <= tuple(map(int, engine.split("."))) < fixed
    if total > _SNAPSHOT_CHUNK_SIZE and is_broken:
        yield (
            f"the configs and secrets of all stacks total {total / _MIB:.1f} MiB. Above {_SNAPSHOT_CHUNK_SIZE // _MIB} MiB, "
            f"Docker Engine from {_version(first)} to before {_version(fixed)} cannot synchronize a manager that joins or "
            "was offline. Run a newer version and declare it in docker.version, or put large files in an image"
        )


def _version(numbers: Sequence[int]) -> str:
    return ".".join(map(str, numbers))
