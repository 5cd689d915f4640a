"""Read the tasks of one node."""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.task_view import Task


def unfinished_tasks(engine: EngineApi, node_id: str, deadline: Deadline) -> list[Task]:
    """Return the tasks that are running or starting on a node."""
    tasks = retry_until(lambda: engine.tasks({"node": [node_id]}), deadline)
    return [task for task in tasks if task.is_on_node]
