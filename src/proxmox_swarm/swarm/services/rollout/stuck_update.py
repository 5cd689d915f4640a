"""Gets an update going that the engine does not continue: forced, resumed, or restarted after the loss of a node.

A manager that updates a service waits for each new task to run, without a limit (swarmkit
``manager/orchestrator/update/updater.go``, updateTask). If the task's node is lost before that, another task replaces it, but
the update keeps waiting for the first one: until the node reports again, or for a day.
"""

from __future__ import annotations

import copy
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.watch import Snapshot


def lost_tasks(snapshot: Snapshot, service: Json) -> set[str]:
    """The tasks that an update waits for in vain: starting, on a node that is down."""
    if health.update_of(service) != "updating":
        return set()
    down = {node["ID"] for node in snapshot.nodes if nodes.state_of(node) == "down"}
    return {task["ID"] for task in snapshot.tasks_of(service) if task.get("NodeID") in down and health.is_coming(task)}


def restart_update(engine: EngineApi, service_id: str, limit: Deadline) -> None:
    """Start the update again, for the tasks that are left. Raises EngineError, NoManager.

    A manager does so only for another spec, and it always rolls back to the spec before the last write. So the previous spec
    is written for a moment, and then the declared one again. Few tasks restart for it: as many as are updated at a time.
    """
    service = persist(partial(engine.service, service_id), limit)
    if health.update_of(service) != "updating":
        return
    previous, declared = service["PreviousSpec"], service["Spec"]
    try:
        persist(partial(_write, engine, service_id, previous if previous != declared else _marked(declared)), limit)
    except EngineError:  # what it needs, such as a port, may belong to another service now
        persist(partial(_write, engine, service_id, _marked(declared)), limit)
    persist(partial(_write, engine, service_id, declared), limit)


def force_update(engine: EngineApi, service_id: str, limit: Deadline) -> None:
    """Increase ForceUpdate by one, exactly once: a write that timed out may have been applied."""
    wanted: list[int] = []

    def once() -> None:
        service = engine.service(service_id)
        spec = copy.deepcopy(service["Spec"])
        count = int(spec["TaskTemplate"].get("ForceUpdate") or 0)
        if not wanted:
            wanted.append(count + 1)
        if count < wanted[0]:
            spec["TaskTemplate"]["ForceUpdate"] = wanted[0]
            engine.service_update(service_id, service["Version"]["Index"], spec)

    persist(once, limit)


def resume(engine: EngineApi, service_id: str, limit: Deadline) -> None:
    """Continue a paused update: any write clears the pause (swarmkit manager/controlapi/service.go, UpdateService)."""

    def once() -> None:
        service = engine.service(service_id)
        if health.update_of(service) == "paused":
            engine.service_update(service_id, service["Version"]["Index"], service["Spec"])

    persist(once, limit)


def _marked(spec: Json) -> Json:
    """Another spec for which no task restarts."""
    return {**spec, "Labels": {**(spec.get("Labels") or {}), "proxmox-swarm.update": "anew"}}


def _write(engine: EngineApi, service_id: str, spec: Json) -> None:
    service = engine.service(service_id)
    if service["Spec"] != spec:
        engine.service_update(service_id, service["Version"]["Index"], spec)
