"""Predict what a drain does to a node's services: which wait for the node, and which start without their data."""

from __future__ import annotations

from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import unfinished_tasks
from proxmox_swarm.swarm.objects.mounts import Mount
from proxmox_swarm.swarm.services.home_choice import is_anywhere, is_job
from proxmox_swarm.swarm.services.local_data import LocalData
from proxmox_swarm.swarm.services.placement import is_schedulable, placement_of
from proxmox_swarm.swarm.services.rollout import health


@dataclass(frozen=True)
class Affected:
    """A service with a task on the drained ``node``. The next task has the ``kept`` data, and lacks the ``lost`` data."""

    service: str
    node: str
    waits: bool
    kept: tuple[Mount, ...]
    lost: tuple[Mount, ...]

    def __str__(self) -> str:
        kept, lost = (", ".join(map(str, data)) for data in (self.kept, self.lost))
        if not self.waits:
            return f"{self.service} will start on another node WITHOUT the data in {lost} on {self.node}"
        reason = f"which has its {kept}" if kept else "because no other node can run its task"
        then = f". It will then start WITHOUT the data in {lost}" if lost else ""
        return f"{self.service} will wait for {self.node}, {reason}{then}"


def forecast(access: Access, engine: EngineApi, node: Json, target: Target, limit: Deadline) -> list[Affected]:
    """Return the services that will wait for the node or lose data, sorted by name. Raises EngineError, NoManager."""
    here = {task.get("ServiceID") for task in unfinished_tasks(engine, node["ID"], limit)}
    listed, all_nodes, tasks = retry_until(lambda: (engine.services(), engine.nodes(), engine.tasks({})), limit)
    running = [(task.get("ServiceID"), task.get("NodeID")) for task in tasks if health.is_task_running(task, ())]
    services = [service for service in listed if service["ID"] in here and not is_job(service["Spec"])]
    data = LocalData([service["Spec"] for service in services], [target] if nodes.is_ready(node) else [], access)
    found = []
    for service in services:
        spec, is_global = service["Spec"], health.mode_of(service) == "global"
        most = placement_of(spec).get("MaxReplicas")
        others = [other["ID"] for other in all_nodes if other["ID"] != node["ID"] and is_schedulable(spec, other)]
        waits = is_global or not any(not most or running.count((service["ID"], other)) < most for other in others)
        local = [] if is_anywhere(spec) else data.local(spec, [target.node])
        kept = tuple(mount for mount in local if waits and not mount.per_task)
        lost = tuple(mount for mount in local if mount not in kept)
        if lost or (waits and not is_global):
            found.append(Affected(spec["Name"], target.node, waits, kept, lost))
    return sorted(found, key=lambda affected: affected.service)
