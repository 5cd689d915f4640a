"""Reading task objects."""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.retry import persist

#: A task in one of these states runs no more (swarmkit api/types.proto).
ENDED = ("complete", "shutdown", "failed", "rejected", "remove", "orphaned")
#: A task in one of these states has not been sent to a node. A global service's task already has a NodeID, and keeps
#: its state when that node is drained (swarmkit manager/dispatcher/assignments.go, orchestrator/global).
UNASSIGNED = ("new", "pending")


def state_of(task: Json) -> str:
    """new, pending, assigned, accepted, preparing, ready, starting, running, complete, failed, rejected, …."""
    return str((task.get("Status") or {}).get("State") or "new")


def is_on_node(task: Json) -> bool:
    """Whether a task has been sent to its node and has not ended."""
    return state_of(task) not in (*UNASSIGNED, *ENDED)


def time_of(task: Json) -> str:
    """When the task reached its state, in RFC 3339; empty if that is not known."""
    return str((task.get("Status") or {}).get("Timestamp") or "")


def is_of(task: Json, spec: Json) -> bool:
    """Whether a task was created from this spec of its service."""
    template, own = spec.get("TaskTemplate") or {}, task.get("Spec") or {}
    return all(own.get(key) == template.get(key) for key in ("ContainerSpec", "ForceUpdate"))


def unfinished_tasks(engine: EngineApi, node_id: str, deadline: Deadline) -> list[Json]:
    """The tasks that still run, or are about to, on a node."""
    tasks = persist(lambda: engine.tasks({"node": [node_id]}), deadline)
    return [task for task in tasks if is_on_node(task)]
