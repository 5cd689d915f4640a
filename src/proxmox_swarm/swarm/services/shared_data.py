"""Prevent two services from writing to the same data while one replaces the other.

The engine reports a service as removed at once. Its tasks run until their containers have stopped, and the managers list them
until then (swarmkit manager/orchestrator/service.go, SetServiceTasksRemove).
"""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import state_of
from proxmox_swarm.swarm.objects import mounts
from proxmox_swarm.swarm.objects.mounts import Place

#: States of a task whose container may be running.
_ACTIVE = ("starting", "running")


def is_shared(one: Json, other: Json) -> bool:
    """Return whether two service specs write to the same named volume, network export or host directory."""
    return not _writable_data(one).isdisjoint(_writable_data(other))


def wait_for_removed(engine: EngineApi, spec: Json, limit: Deadline) -> None:
    """Wait until no task of a removed service writes to the data of ``spec``. Nodes that are down are ignored.

    Raises SwarmError at the deadline, EngineError.
    """
    while _writable_data(spec) and (nodes := retry_until(lambda: _nodes_still_writing(engine, spec), limit)):
        if limit.over:
            raise SwarmError(
                f"deploying service {spec['Name']}",
                target=engine.where,
                cause=f"a container of a removed service is still writing to the same data on {', '.join(nodes)}",
                hint="Run `up` again after that container has stopped; `docker ps` on that node shows it.",
            )
        limit.clock.sleep(0.5)


def _nodes_still_writing(engine: EngineApi, spec: Json) -> list[str]:
    tasks = [t for t in engine.tasks({}) if state_of(t) in _ACTIVE and is_shared({"TaskTemplate": t["Spec"]}, spec)]
    if not tasks:
        return []
    services = {service["ID"] for service in engine.services()}
    busy = {task.get("NodeID") for task in tasks if task.get("ServiceID") not in services}
    ready = (node for node in engine.nodes() if node["Status"]["State"] == "ready")
    return sorted(node["Description"]["Hostname"] for node in ready if node["ID"] in busy)


def _writable_data(spec: Json) -> set[str]:
    found: set[str] = set()
    for mount in mounts.of_service(spec):
        if not (mount.read_only or mount.per_task or mount.place() in (Place.SYSTEM, Place.TEMPORARY)):
            # One export can have several volume names.
            found |= {mount.key, mount.source, dict(mount.options).get("device", "").rstrip("/")}
    return found - {""}
