"""Warn in a preview of services that run but will cause trouble later."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from proxmox_swarm.compose.capacity.constraints import (
    DeclaredNode,
    constraints_of,
    is_known,
    names,
    schedulable_nodes,
    why_none,
)
from proxmox_swarm.compose.capacity.demand import waits_for_a_node
from proxmox_swarm.compose.capacity.start_first import starts_first, without_room
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services.labels import ANYWHERE, VOLUMES
from proxmox_swarm.swarm.services.local_volumes import left_behind
from proxmox_swarm.swarm.services.placement import placement_of
from proxmox_swarm.swarm.services.rollout.health import mode_of

_MIB = 1 << 20
#: Bytes of raft's snapshot from which on it is sent in parts (swarmkit manager/state/raft/transport/peer.go).
_ONE_PART = 4 * _MIB
#: Engines whose leader spoils the parts or crashes over them: from the first to before the second (moby/swarmkit#3231).
_BROKEN = ((29, 1, 0), (29, 5, 0))


def risks(stacks: Iterable[StackSpec], nodes: Sequence[DeclaredNode], engine: str | None) -> list[str]:
    """The warnings for stacks that can run. ``engine`` is the declared version, such as 29.8.2."""
    stacks = list(stacks)
    services = [(name, spec) for stack in stacks for name, spec in stack.services.items()]
    found = [
        f"{name}: {risk}"
        for name, spec in services
        for risk in (
            *_stuck(spec, nodes),
            *_without_effect(spec),
            *_without_tasks(spec, nodes),
            *_unpinned_volumes(spec, nodes),
        )
    ]
    return [*found, *_snapshot(stacks, engine)]


def _stuck(spec: Json, nodes: Sequence[DeclaredNode]) -> Iterator[str]:
    """A later update or rollback that would have no room."""
    for key, field in (("UpdateConfig", "update_config"), ("RollbackConfig", "rollback_config")):
        if starts_first(spec, key) and (reasons := without_room(spec, nodes)):
            yield (
                f"deploy.{field}.order is start-first, but no node has room for a new task beside the old ones, and it would "
                f"wait without end: {'; '.join(reasons)}. Write order: stop-first, which restarts nothing"
            )


def _without_effect(spec: Json) -> Iterator[str]:
    if placement_of(spec).get("MaxReplicas") and mode_of({"Spec": spec}).startswith("global"):
        yield (
            "deploy.placement.max_replicas_per_node has no effect in mode global: there is one task on each node. "
            "Remove it, which restarts nothing"
        )


def _without_tasks(spec: Json, nodes: Sequence[DeclaredNode]) -> Iterator[str]:
    if waits_for_a_node(spec, nodes):
        yield f"it runs nowhere until a node matches its constraints: {why_none(constraints_of(spec), nodes)}"


def _unpinned_volumes(spec: Json, nodes: Sequence[DeclaredNode]) -> Iterator[str]:
    """Warn of local volumes of a service that is not pinned to a node: after a drain it starts without them."""
    possible = schedulable_nodes(spec, nodes)
    if volumes := left_behind(spec, possible):
        pins = [c for c in constraints_of(spec) if "==" in c and not c.strip().lower().startswith("node.platform.")]
        if all(is_known(pin, node) for pin in pins for node in possible):  # else it may be one that matches one node
            yield (
                f"volume {', '.join(volumes)} is only on the node where the service runs, and it may run on "
                f"{names(possible)}: after a drain it would start on another one, with an empty volume. Write "
                "deploy.placement.constraints: [node.hostname == NODE], with the node that has the data (`stacks status` "
                f"shows it), or any for a new service. If the data may be lost: the deploy label {VOLUMES}: {ANYWHERE}"
            )


def _snapshot(stacks: Sequence[StackSpec], engine: str | None) -> Iterator[str]:
    """Warn of large secrets and configs: they are in the Raft snapshot that managers send to one that was offline."""
    contents = [content for stack in stacks for content in (*stack.secrets.values(), *stack.configs.values())]
    total = sum(len(content.data) for content in contents)
    first, fixed = _BROKEN
    is_broken = engine is None or first <= tuple(map(int, engine.split("."))) < fixed
    if total > _ONE_PART and is_broken:
        yield (
            f"all stacks together have {total / _MIB:.1f} MiB in configs and secrets. Above {_ONE_PART // _MIB} MiB, Docker "
            f"Engine from {_version(first)} to before {_version(fixed)} cannot bring a manager up to date that joins or was "
            "away. Run a newer one and declare it in docker.version, or put large files into an image"
        )


def _version(numbers: Sequence[int]) -> str:
    return ".".join(map(str, numbers))
