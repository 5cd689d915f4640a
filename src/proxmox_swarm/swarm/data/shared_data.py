"""Prevent two services from writing to the same data while one replaces the other.

The engine reports a service as removed at once. Its tasks run until their containers have stopped, and the managers list them
until then (swarmkit manager/orchestrator/service.go, SetServiceTasksRemove).
"""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: States of a task whose container may be running.
_ACTIVE = ("starting", "running")


def is_shared(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether two service specs write to the same named volume, network export or host directory."""
    return not _writable_data(mounts.of_service(one)).isdisjoint(_writable_data(mounts.of_service(other)))


def wait_for_removed(engine: EngineApi, spec: ServiceSpec, deadline: Deadline) -> None:
    """Wait until no task of a removed service writes to the data of ``spec``. Nodes that are down are ignored.

    Raises SwarmError at the deadline, EngineError.
    """
    data = _writable_data(mounts.of_service(spec))
    while data and (nodes := retry_until(lambda: _nodes_still_writing(engine, data), deadline)):
        if deadline.over:
            raise SwarmError(
                f"deploying service {spec.name}",
                target=engine.where,
                cause=f"a container of a removed service is still writing to the same data on {', '.join(nodes)}",
                hint="Run `up` again after that container has stopped; `docker ps` on that node shows it.",
            )
        deadline.clock.sleep(0.5)


def _nodes_still_writing(engine: EngineApi, data: set[str]) -> list[str]:
    # Not a Snapshot: with the tasks read last, those of a service that was just created would look like a removed one's.
    tasks = [
        t for t in engine.tasks({}) if t.state in _ACTIVE and data & _writable_data(mounts.of_template(t.template))
    ]
    if not tasks:
        return []
    services = {service.id for service in engine.services()}
    busy = {task.node_id for task in tasks if task.service_id not in services}
    return sorted(node.hostname for node in engine.nodes() if node.is_ready and node.id in busy)


def _writable_data(used: list[Mount]) -> set[str]:
    found: set[str] = set()
    for mount in used:
        if not (mount.read_only or mount.per_task or mount.place() in (Place.SYSTEM, Place.TEMPORARY)):
            # One export can have several volume names.
            found |= {mount.key, mount.source, dict(mount.options).get("device", "").rstrip("/")}
    return found - {""}
