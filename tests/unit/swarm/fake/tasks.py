"""A fake orchestrator: it schedules tasks, runs or fails them depending on their image, and restarts them.

It follows swarmkit, except for update order and parallelism: an update replaces all outdated tasks immediately.
"""

from __future__ import annotations

import copy
import itertools
from collections import Counter
from typing import TYPE_CHECKING, Any

from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.objects.placement import is_schedulable

if TYPE_CHECKING:
    from tests.unit.swarm.fake.world import FakeSwarm

#: Seconds from a task's creation until it runs or fails, and from a failure until the next task.
START_DELAY = 0.5
RESTART_DELAY = 5.0
#: How long an update monitors its new tasks.
MONITOR_PERIOD = 5.0

#: A task's final state and error, by image behavior. "runs" and "ends" (successfully) are not failures.
FAILURES = {
    "missing": ("rejected", "No such image: {image}"),
    "unknown": ("rejected", "manifest for {image} not found: manifest unknown: manifest unknown"),
    "unreachable": (
        "rejected",
        'Get "https://registry-1.docker.io/v2/": dial tcp: lookup registry-1.docker.io: no such host',
    ),
    "unmounted": ("rejected", 'invalid mount config for type "bind": bind source path does not exist: /srv/shop'),
    "returns": ("complete", ""),
    "crashes": ("failed", "task: non-zero exit (1)"),
    "unhealthy": ("failed", "task: non-zero exit (137): dockerexec: unhealthy container"),
}


class Orchestrator:
    """Runs tasks by image behavior: runs, ends, returns, missing, unmounted, crashes, unhealthy; ``crashes until 9``."""

    def _stored_spec(self: Any, body: dict[str, Any]) -> dict[str, Any]:
        """Return a spec as the engine stores it: with defaults, and with network IDs instead of names."""
        spec = copy.deepcopy(body)
        template = spec["TaskTemplate"]
        template.setdefault("ForceUpdate", 0)
        template.setdefault("Runtime", "container")
        for network in template.get("Networks") or ():
            network["Target"] = self.network(network["Target"]).id
        return spec

    def _reconcile(self: Any, swarm: FakeSwarm, service: dict[str, Any]) -> None:
        """Start and stop tasks to match the spec."""
        template, mode = service["Spec"]["TaskTemplate"], Service(service).spec.mode
        tasks = [t for n in swarm.nodes.values() for t in n.tasks if t["ServiceID"] == service["ID"]]
        tasks += [t for t in swarm.unplaced if t["ServiceID"] == service["ID"]]
        live = [task for task in tasks if task["DesiredState"] == "running"]
        stale = [
            task
            for task in live
            if without_placement(task["Spec"]) != without_placement(template) or mode.endswith("-job")
        ]
        for task in stale:
            task.update(DesiredState="shutdown", Status={"State": "shutdown"})
        if stale and not mode.endswith("-job") and "UpdateStatus" not in service:
            self._watch_update(swarm, service, "updating", "completed")
        kept = [task for task in live if task not in stale]
        if mode.startswith("global"):
            occupied = {task["NodeID"] for task in kept}
            for node in swarm.nodes.values():
                if node.id not in occupied and is_schedulable(Service(service).spec, self._node_view(swarm, node)):
                    self._place(swarm, service, 0, node.id)
            return
        wanted = (
            Service(service).spec.replicas
            if mode == "replicated"
            else service["Spec"]["Mode"]["ReplicatedJob"]["TotalCompletions"]
        )
        while len(kept) > wanted:  # scale down on the node with the most tasks
            counts = Counter(task["NodeID"] for task in kept)
            task = max(kept, key=lambda task: (not task["NodeID"], counts[task["NodeID"]], task["Slot"]))
            kept.remove(task)
            task.update(DesiredState="remove", Status={"State": "shutdown"})
        free = (slot for slot in itertools.count(1) if slot not in {task["Slot"] for task in kept})
        for slot in list(itertools.islice(free, wanted - len(kept))):
            self._place(swarm, service, slot)

    def _place(self: Any, swarm: FakeSwarm, service: dict[str, Any], slot: int, node_id: str = "") -> None:
        eligible = [n for n in swarm.nodes.values() if is_schedulable(Service(service).spec, self._node_view(swarm, n))]
        max_replicas = (service["Spec"]["TaskTemplate"].get("Placement") or {}).get("MaxReplicas") or 99
        counts = {
            n.id: sum(t["ServiceID"] == service["ID"] and t["DesiredState"] == "running" for t in n.tasks)
            for n in eligible
        }
        free = [n for n in eligible if counts[n.id] < max_replicas]
        node = swarm.nodes[node_id] if node_id else min(free, key=lambda n: counts[n.id], default=None)
        more = {"JobIteration": dict(service["JobStatus"]["JobIteration"])} if "JobStatus" in service else {}
        if node is None:
            why = f"no suitable node (scheduling constraints not satisfied on {len(swarm.nodes)} nodes)"
            self.world.add_task(service, None, slot, Status={"State": "pending", "Err": why}, **more)
            return
        task = self.world.add_task(service, node, slot, Status={"State": "preparing"}, **more)
        self.world.events.append((self.world.now + START_DELAY, lambda: self._run_task(swarm, service, task, node.id)))

    def _run_task(self: Any, swarm: FakeSwarm, service: dict[str, Any], task: dict[str, Any], node_id: str) -> None:
        """Apply the image's behavior to the task."""
        if task["DesiredState"] != "running" or service["ID"] not in swarm.services:
            return
        if not self.world.alive(swarm, swarm.nodes[node_id]):  # its state never changes, and a new task replaces it
            task["DesiredState"] = "shutdown"
            self._place(swarm, service, task["Slot"])
            return
        image = task["Spec"]["ContainerSpec"]["Image"].partition("@")[0]
        behavior, _, until = self.world.images.get(image, "runs").partition(" until ")
        if until and self.world.now >= float(until):
            behavior = "runs"
        timestamp = f"{self.world.now:012.2f}"
        if behavior not in FAILURES:
            task["Status"] = {"State": "complete" if behavior == "ends" else "running", "Timestamp": timestamp}
            return
        state, error = FAILURES[behavior]
        task.update(
            DesiredState="shutdown", Status={"State": state, "Err": error.format(image=image), "Timestamp": timestamp}
        )
        if (service.get("UpdateStatus") or {}).get("State") == "updating":
            action = (service["Spec"].get("UpdateConfig") or {}).get("FailureAction") or "pause"
            if action == "pause":
                message = f"update paused due to failure or early termination of task {task['ID']}"
                service["UpdateStatus"] = {"State": "paused", "Message": message}
                return
            if action == "rollback":
                service["Spec"] = service["PreviousSpec"]
                self._watch_update(swarm, service, "rollback_started", "rollback_completed")
                self._reconcile(swarm, service)
                return
        if (task["Spec"].get("RestartPolicy") or {}).get("Condition") != "none":
            restart = (self.world.now + RESTART_DELAY, lambda: self._restart_task(swarm, service, task, node_id))
            self.world.events.append(restart)

    def _restart_task(self: Any, swarm: FakeSwarm, service: dict[str, Any], task: dict[str, Any], node_id: str) -> None:
        if service["ID"] in swarm.services and task["Spec"] == service["Spec"]["TaskTemplate"]:
            self._place(swarm, service, task["Slot"], node_id if Service(service).spec.is_global else "")

    def _watch_update(self: Any, swarm: FakeSwarm, service: dict[str, Any], state: str, end: str) -> None:
        """Start an update. It completes unless another update supersedes it, or it waits for a lost task."""
        update = service["UpdateStatus"] = {"State": state}
        before = {task["ID"] for node in swarm.nodes.values() for task in node.tasks}

        def complete() -> None:
            lost = [
                task
                for node in swarm.nodes.values()
                for task in node.tasks
                if task["ServiceID"] == service["ID"] and task["Status"]["State"] == "preparing"
                if task["ID"] not in before and not self.world.alive(swarm, node)
            ]
            # The updater waits for each new task to run, without a limit (orchestrator/update/updater.go, updateTask).
            pending = [t for t in swarm.unplaced if t["ServiceID"] == service["ID"] and t["DesiredState"] == "running"]
            if service.get("UpdateStatus") is update and not lost and not pending:
                update["State"] = end

        self.world.events.append((self.world.now + START_DELAY + MONITOR_PERIOD, complete))


def without_placement(template: dict[str, Any]) -> dict[str, Any]:
    """Return the fields whose change replaces a task. A new placement keeps tasks whose node still satisfies it."""
    return {key: value for key, value in template.items() if key != "Placement"}
