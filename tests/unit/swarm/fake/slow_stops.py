"""The orchestrator for tests that set ``World.stop_seconds``: containers take time to stop, and updates go task by task.

It follows swarmkit's manager/orchestrator: update/updater.go, restart/restart.go, replicated/services.go and global/.
"""

from __future__ import annotations

import itertools

from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run
from tests.unit.swarm.fake.tasks import MONITOR_PERIOD, START_DELAY, Orchestrator, without_placement

#: How long a new task waits for the one that it replaces (restart/restart.go, defaultOldTaskTimeout).
OLD_TASK_TIMEOUT = 60.0
#: The seconds between SIGTERM and SIGKILL without a stop_grace_period (api/defaults/service.go).
DEFAULT_GRACE = 10.0


def image_of(task):
    return task["Spec"]["ContainerSpec"]["Image"].partition("@")[0]


def data_of(task):
    """Return what a task's container writes to. Only a path below /mnt is the same on all nodes."""
    mounts = (mount for mount in task["Spec"]["ContainerSpec"].get("Mounts") or () if not mount.get("ReadOnly"))
    sources = (mount["Source"].replace("{{.Task.Slot}}", str(task["Slot"])) for mount in mounts)
    return {("" if source.startswith("/mnt/") else task["NodeID"], source) for source in sources}


class SlowStops(Orchestrator):
    """Records in ``World.second_writers`` each container that starts on the data of a running one."""

    def _later(self, seconds, action):
        self.world.events.append((self.world.now + seconds, action))

    def _tasks_of(self, swarm, service):
        placed = (task for node in swarm.nodes.values() for task in node.tasks)
        return [task for task in (*placed, *swarm.unplaced) if task["ServiceID"] == service["ID"]]

    def _wanted(self, swarm, service):
        return [task for task in self._tasks_of(swarm, service) if task["DesiredState"] in ("ready", "running")]

    def _forget(self, swarm, task):
        for tasks in (swarm.unplaced, *(node.tasks for node in swarm.nodes.values())):
            tasks[:] = [other for other in tasks if other is not task]

    def _stop(self, swarm, task, desired="shutdown"):
        """Ask a task to stop, and return the seconds until its container has exited."""
        task["DesiredState"] = desired
        grace = task["Spec"]["ContainerSpec"].get("StopGracePeriod", DEFAULT_GRACE * 1e9) / 1e9
        is_running = task["Status"]["State"] == "running"
        seconds = min(self.world.stop_seconds.get(image_of(task), 0), grace) if is_running else 0

        def exits():
            self.world.containers.pop(task["ID"], None)
            if is_running and "JobIteration" in task and task["Status"]["State"] == "running":
                self.world.stopped_jobs.append(image_of(task))
            if task["Status"]["State"] not in ("complete", "failed"):
                task["Status"] = {"State": "shutdown"}
            if task["DesiredState"] == "remove":
                self._forget(swarm, task)

        self._later(seconds, exits) if seconds else exits()
        return seconds

    def _run_task(self, swarm, service, task, node_id):
        super()._run_task(swarm, service, task, node_id)
        if self.world.stop_seconds is not None and task["Status"]["State"] == "running":
            for other in self.world.containers.values():
                if data_of(other) & data_of(task):
                    self.world.second_writers.append((image_of(other), image_of(task)))
            self.world.containers[task["ID"]] = task

    def _replace(self, swarm, service, old):
        """Stop a task, and start its successor when it has exited or after a minute. Return the successor."""
        seconds, before = self._stop(swarm, old), {task["ID"] for task in self._tasks_of(swarm, service)}
        self._place(swarm, service, old["Slot"], old["NodeID"] if Service(service).spec.is_global else "")
        (new,) = (task for task in self._tasks_of(swarm, service) if task["ID"] not in before)

        def start():
            if new["DesiredState"] == "ready":
                new["DesiredState"] = "running"
                if new["NodeID"]:
                    self._run_task(swarm, service, new, new["NodeID"])

        if seconds:
            new["DesiredState"] = "ready"
            self._later(min(seconds, OLD_TASK_TIMEOUT) + START_DELAY + 0.01, start)
        return new

    def _reconcile(self, swarm, service):
        if self.world.stop_seconds is None:
            return super()._reconcile(swarm, service)
        spec, wanted = Service(service).spec, self._wanted(swarm, service)
        nodes = {node.id: self._node_view(swarm, node) for node in swarm.nodes.values()}
        if spec.is_job:  # jobs/replicated/reconciler.go
            for task in wanted:
                self._stop(swarm, task, "remove")
            return super()._reconcile(swarm, service)
        if spec.is_global:
            for task in wanted:
                if not may_run(spec, nodes[task["NodeID"]]):
                    self._stop(swarm, task)
            for node in nodes.keys() - {task["NodeID"] for task in wanted}:
                if is_schedulable(spec, nodes[node]):
                    self._place(swarm, service, 0, node)
        else:
            slots = {task["Slot"] for task in wanted}
            for task in self._tasks_of(swarm, service):
                if task["Slot"] not in slots:  # deleteTasksMap, whether or not the container still runs
                    self._forget(swarm, task)
            for task in wanted[spec.replicas :]:
                self._stop(swarm, task, "remove")
            free = (slot for slot in itertools.count(1) if slot not in slots)
            for slot in list(itertools.islice(free, max(0, spec.replicas - len(slots)))):
                self._place(swarm, service, slot)

        def is_dirty(task):  # task.go, IsTaskDirty
            fits = task["NodeID"] and may_run(spec, nodes[task["NodeID"]])
            is_same = without_placement(task["Spec"]) == without_placement(spec.template.raw)
            return task["Spec"] != spec.template.raw and not (is_same and fits)

        if dirty := list(filter(is_dirty, self._wanted(swarm, service))):
            self._update(swarm, service, dirty, service.setdefault("UpdateStatus", {"State": "updating"}), [])
        return None

    def _update(self, swarm, service, dirty, status, starting):
        """Replace the next tasks once the last ones run. Another write or a failure ends the update."""
        if service.get("UpdateStatus") is not status or status["State"] not in ("updating", "rollback_started"):
            return
        is_rollback, spec = status["State"] == "rollback_started", Service(service).spec
        if any(task["Status"]["State"] != "running" for task in starting):
            self._later(1, lambda: self._update(swarm, service, dirty, status, starting))
        elif dirty:
            count = (spec.rollback_policy if is_rollback else spec.update_policy).parallelism or len(dirty)
            new = [self._replace(swarm, service, task) for task in dirty[:count]]
            self._later(1, lambda: self._update(swarm, service, dirty[count:], status, new))
        else:
            end = "rollback_completed" if is_rollback else "completed"
            self._later(MONITOR_PERIOD, lambda: status.update(State=end))

    def _watch_update(self, swarm, service, state, end):
        if self.world.stop_seconds is None:
            super()._watch_update(swarm, service, state, end)
        else:
            service["UpdateStatus"] = {"State": state}

    def _node_changed(self, swarm, node):
        """Replace the tasks of a drained node, and give the tasks without a node to an active one."""
        is_drained = node.spec["Availability"] == "drain"
        for task in [*(node.tasks if is_drained else swarm.unplaced)]:
            if task["DesiredState"] in ("ready", "running"):
                service = swarm.services[task["ServiceID"]]
                is_last = is_drained and Service(service).spec.is_global
                self._stop(swarm, task) if is_last else self._replace(swarm, service, task)
