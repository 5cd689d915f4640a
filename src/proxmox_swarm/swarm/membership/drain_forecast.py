"""Predict what a drain does to a node's services: which wait for the node, and which start without their data."""

from __future__ import annotations

from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data.home_choice import is_anywhere
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects.placement import is_schedulable
from proxmox_swarm.swarm.services.restart_loss import LocalData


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


def forecast(access: Access, engine: EngineApi, node: Node, target: Target, deadline: Deadline) -> list[Affected]:
    """Return the services that will wait for the node or lose data, sorted by name. Raises EngineError, NoManager."""
    snapshot = retry_until(lambda: Snapshot.read(engine), deadline)
    here = {task.service_id for task in snapshot.tasks_on(node)}
    services = [service for service in snapshot.services if service.id in here and not service.spec.is_job]
    data = LocalData([service.spec for service in services], [target] if node.is_ready else [], access)
    found = []
    for service in services:
        spec, most = service.spec, service.spec.template.max_per_node
        running = [task.node_id for task in snapshot.serving(service)]
        others = [other.id for other in snapshot.nodes if other.id != node.id and is_schedulable(spec, other)]
        waits = spec.is_global or not any(not most or running.count(other) < most for other in others)
        local = [] if is_anywhere(spec) else data.local(spec, [target.node])
        kept = tuple(mount for mount in local if waits and not mount.per_task)
        lost = tuple(mount for mount in local if mount not in kept)
        if lost or (waits and not spec.is_global):
            found.append(Affected(spec.name, target.node, waits, kept, lost))
    return sorted(found, key=lambda affected: affected.service)
