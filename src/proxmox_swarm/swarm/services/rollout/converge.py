"""Wait for a service to converge: its tasks keep running as declared, or its job completes. Explain any failure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.steps import RESTARTING, UPDATE_FAILED
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import EXTERNAL, LIFETIME, ONE_SHOT, REPLICAS, STACK
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run
from proxmox_swarm.swarm.services.one_writer import Writer
from proxmox_swarm.swarm.services.rollout import blocked, failure, health, lifetime, rollback, stuck_update
from proxmox_swarm.swarm.services.rollout.failure import Ending, Failure, ServiceNotConverged
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import watch_of

POLL = 0.2
#: Seconds that a service must keep running if its update policy sets no ``monitor`` (docker/cli, service progress).
MONITOR = 5.0
#: The number of failures in one slot that counts as a crash loop.
CRASH_LOOP_FAILURES = 3
#: The number of failed pulls in one slot after which the image is considered missing.
FAILED_PULLS = 2
#: Seconds without any change in the swarm after which a task without a node or an IP address is considered blocked.
BLOCKED_TIMEOUT = 20.0
#: Seconds between two reads of other services, which matter only while this one is blocked or failing.
OTHERS_POLL = 5.0
#: Seconds before the first progress report, and between reports.
REPORT = 10.0
_ENDINGS: dict[str, Ending] = {
    "paused": "paused",
    "rollback_paused": "rollback_paused",
    "rollback_completed": "rolled_back",
}
#: Endings after which the deployed version will never run. A service that is only late may be pulling a large image.
_FATAL_ENDINGS = ("paused", "crashing", "blocked")


def status_of(snapshot: Snapshot, service: Service) -> ServiceStatus:
    """Return a service's status, counting only tasks of the current spec.

    For a global service, each eligible node that has no task yet counts as a missing task.
    """
    tasks = snapshot.tasks_of(service)
    (status,) = health.compute_statuses([service], tasks, snapshot.nodes)
    if not service.spec.is_global:
        return status
    has_task = {task.node_id for task in tasks}
    waiting = [node for node in snapshot.nodes if node.id not in has_task and is_schedulable(service.spec, node)]
    if not waiting:
        return status
    reason = status.reason or f"no task yet on {', '.join(sorted(node.hostname for node in waiting))}"
    return replace(status, wanted=status.wanted + len(waiting), healthy=False, unschedulable=False, reason=reason)


def has_converged(status: ServiceStatus, accept: int | None) -> bool:
    """Return whether all tasks are running, or at least ``accept`` tasks while no node can run the others."""
    return status.healthy or (accept is not None and status.unschedulable and status.running >= accept)


def missed_run(snapshot: Snapshot, service: Service, status: ServiceStatus) -> str:
    """Return a warning if a scheduled service's only problem is a failed run, otherwise "". It will run again anyway."""
    tasks = snapshot.tasks_of(service)
    states = {task.state for task in tasks}
    if status.healthy or not _is_scheduled(service) or service.update.state not in ("", "completed"):
        return ""
    if "failed" not in states or "rejected" in states or blocked.tasks_of(snapshot, service):
        return ""
    return f"its last run failed, and it will run again on its schedule: {status.reason}"


class _Ended(Exception):
    """The signal that the service will not converge, so waiting can stop."""

    def __init__(self, ending: Ending) -> None:
        self.ending = ending


@dataclass
class Convergence:
    """The wait for one service to converge.

    ``earlier`` are the service's tasks from before the deployment. With ``roll_back``, a failed update is rolled back.
    ``deployed`` is the service as it was written. ``report`` receives progress messages and warnings. ``long_running`` is
    true if the service's tasks kept running after the last deployment.
    """

    engine: EngineApi
    cluster_id: str
    deployed: Service
    earlier: Sequence[Task]
    deadline: Deadline
    accept: int | None = None
    registry_error: str = ""
    roll_back: bool = False
    long_running: bool = False
    report: Callable[[str], None] = lambda _text: None
    #: the nodes that this run leaves out
    excluded: Collection[str] = ()
    #: whether :mod:`digests` has the record of the deployed image already
    is_remembered: bool = False
    _writer: Writer = field(init=False)
    _ignored: set[str] = field(default_factory=set)  # tasks whose failures do not count
    _lost: set[str] = field(default_factory=set)  # tasks on lost nodes for which the update was restarted
    _completed: set[str] = field(default_factory=set)  # tasks that exited with 0 and paused an update that was resumed
    _forced: bool = False
    _after: float = 0.0
    _steady_since: float | None = None
    _blocked: tuple[object, float] | None = None  # blocked.circumstances or None if unread, and when it last changed
    _reported: tuple[str, float] = ("", 0.0)
    #: each failed task's slot or node, and whether its image could not be pulled
    _failed: dict[str, tuple[object, bool]] = field(default_factory=dict)
    _last: tuple[Service, ServiceStatus] | OperationError | None = None

    def wait(self) -> tuple[Service, ServiceStatus]:
        """Wait until the service has converged, and return it with its status. Raises ServiceNotConverged, NoManager."""
        self._after = self.deadline.clock.now()
        self._writer = Writer(self.engine, self.deadline, self.report)
        self._reported = ("", self._after)
        self._ignored = {task.id for task in self.earlier}
        try:
            with watch_of(self.cluster_id).awaiting(self.deployed.id):
                found = self._writer.poll(self._check, POLL)
        except _Ended as end:
            raise self._give_up(end.ending) from None
        if found is not None:
            return found
        if isinstance(self._last, OperationError):
            raise self._last
        raise self._give_up("late")

    def _check(self) -> tuple[Service, ServiceStatus] | None:
        clock = self.deadline.clock
        moment = max(self._after, clock.now() - POLL)
        try:
            snapshot = watch_of(self.cluster_id).poll(self.engine, self.deployed.id, moment, clock)
        except OperationError as error:  # The next poll tries another manager.
            self._last = error
            return None
        self._after = snapshot.at + POLL / 10
        service = snapshot.service(self.deployed.id)
        if service is None:
            raise _Ended("removed")
        if self.long_running:
            service = lifetime.as_long_running(service)
        status = status_of(snapshot, service)
        self._last = service, status
        update = service.update
        if not update.is_rollback:
            self.deployed = service
        if _is_rolled_back_to_hold(service):
            raise _Ended("paused")
        if not status.healthy and not status.is_job and (awaited := self._excluded_nodes_of(snapshot, service)):
            self.report(f"warning: {status.progress}; it can run only on {', '.join(awaited)}, which this run excludes")
            return service, replace(status, awaits=awaited)
        has_intervened = self._intervene(snapshot, service, status)
        self.deadline = self._writer.deadline
        if has_intervened:
            self._after = clock.now()
            return None
        if update.state in _ENDINGS and not _is_starting_after_hold(service, status):
            raise _Ended(_ENDINGS[update.state])
        # During an update, the update policy handles failures, unless its failure action is "continue".
        engine_decides = update.in_progress and service.spec.update_policy.failure_action != "continue"
        if not engine_decides and self._is_crashing(snapshot, service):
            raise _Ended("crashing")
        if not self._failed and (warning := missed_run(snapshot, service, status)):
            self.report(f"warning: {warning}")
            return service, status
        # The updater waits for a task that has no node, and continues when the worker is back.
        if status.awaits and (update.in_progress or not status.running):
            self.report(f"warning: {status.progress}; {status.note}")
            return service, status
        if status.is_job and status.completed >= status.wanted:
            return service, status
        if status.is_job or update.in_progress or not has_converged(status, self.accept):
            self._steady_since = None
            self._watch_blocked(snapshot, service, status)
            self._report_waiting(snapshot, service, status)
            return None
        # The engine has already monitored a completed update, and tasks from before the deployment need no monitoring.
        if update.state == "completed" or self._ran_before(snapshot.tasks_of(service), service):
            return service, status
        if self._steady_since is None:
            self._steady_since = snapshot.at
        return (service, status) if snapshot.at - self._steady_since >= self._monitor_time(service) else None

    def _excluded_nodes_of(self, snapshot: Snapshot, service: Service) -> tuple[str, ...]:
        """Return the nodes that may run the service, if all of them are excluded and offline."""
        allowed = {nodes.name_of(node) or node.hostname: node for node in snapshot.nodes if may_run(service.spec, node)}
        is_absent = all(name in self.excluded and not node.is_ready for name, node in allowed.items())
        return tuple(sorted(allowed)) if is_absent else ()

    def _intervene(self, snapshot: Snapshot, service: Service, status: ServiceStatus) -> bool:
        """Restart or resume an update that the engine will not continue. Return whether the service was changed."""
        writer = self._writer
        if writer.watch(service):
            return True
        if lost := stuck_update.lost_tasks(snapshot, service) - self._lost:
            # Do not retry this in the next poll: after an interruption, the service would look as if nothing had happened.
            stuck_update.restart_update(writer, self.deployed.id)
            self._lost |= lost
            return True
        update, new = service.update.state, self._new(snapshot.tasks_of(service))
        if update == "paused" and not any(health.has_failed(service, task) for task in new):
            # The engine treats any early exit as a failure, even the successful exit of a one-shot task.
            completed = {task.id for task in new if task.is_complete} - self._completed
            self._completed |= completed
            if completed:
                stuck_update.resume(writer, self.deployed.id)
            return bool(completed)
        if status.healthy or status.is_job or update not in ("", "completed"):
            return False
        if any(task.is_complete or task.has_failed for task in new):
            return False  # A new task has already run in this deployment.
        if service.spec.template.restart.delay >= lifetime.SCHEDULE and not missed_run(snapshot, service, status):
            tasks = snapshot.tasks_of(service)
            if any(task.desired_state == "ready" and task not in new for task in tasks):
                return self._force("a task is waiting for its restart delay")
        if status.stopped and not _is_scheduled(service):
            return self._force(f"{status.reason}. If it is meant to exit, set the deploy label {LIFETIME}: {ONE_SHOT}")
        return False

    def _force(self, reason: str) -> bool:
        """Replace all tasks, at most once per deployment. Return whether this call replaced them."""
        if self._forced:
            return False
        self._forced = True
        self.report(f"{RESTARTING}{reason}")
        self._writer.deadline = stuck_update.force_update(self.engine, self.deployed.id, self.deadline, self.report)
        self._after = self.deadline.clock.now()
        return True

    def _watch_blocked(self, snapshot: Snapshot, service: Service, status: ServiceStatus) -> None:
        """Stop waiting if no missing task can start and nothing in the swarm is about to change that."""
        tasks = blocked.tasks_of(snapshot, service)
        stopped = status.stopped and not service.update.in_progress
        if not (tasks or stopped) or (self.accept is not None and has_converged(status, self.accept)):
            self._blocked = None
            return
        known, since = self._blocked = self._blocked or (None, snapshot.at)
        # The update's next step may free capacity, so allow for its delay.
        limit = BLOCKED_TIMEOUT + (service.spec.update_policy.delay if service.update.in_progress else 0)
        if known is None and snapshot.at - since < OTHERS_POLL:  # Every new task lacks a node for a moment.
            return
        swarm = self._others(EVERYTHING, snapshot, decides=snapshot.at - since >= limit)
        circumstances = blocked.circumstances(swarm, service)
        self._blocked = circumstances, since if known in (None, circumstances) else snapshot.at
        if snapshot.at - self._blocked[1] < limit:
            return
        self._blocked = None
        if not tasks:
            raise _Ended("crashing")
        all_tasks = retry_until(lambda: self.engine.tasks({}), self.deadline)
        # The scheduler does not reconsider a pending task when only its service has changed.
        overlooked = any(task.state == "pending" for task in tasks) and len(self._new(tasks)) < len(tasks)
        if (
            overlooked
            and blocked.has_room(snapshot, service, all_tasks)
            and self._force("a task from an earlier deployment is still pending")
        ):
            return
        if not blocked.may_clear(swarm, service, all_tasks):
            raise _Ended("blocked")

    def _others(self, scope: Scope, poll: Snapshot, *, decides: bool) -> Snapshot:
        """Return a recent snapshot of other services. If it ``decides`` that the wait ends, it is as new as the poll."""
        moment, watch = poll.at - (0 if decides else OTHERS_POLL), watch_of(self.cluster_id)
        return retry_until(lambda: watch.since(self.engine, moment, self.deadline.clock, scope), self.deadline)

    def _report_waiting(self, snapshot: Snapshot, service: Service, status: ServiceStatus) -> None:
        last, at = self._reported
        if snapshot.at - at < REPORT:
            return
        progress = failure.progress_of(status, failure.count_serving(self.engine, self.deployed.id))
        reason = failure.awaited_home(self.engine, service, status) or status.reason
        text = f"{progress}: {reason or 'waiting for its tasks'}"
        self._reported = text, snapshot.at
        if text != last:
            self.report(text)

    def _new(self, tasks: Iterable[Task]) -> list[Task]:
        earlier = {task.id for task in self.earlier}
        return [task for task in tasks if task.id not in earlier]

    def _monitor_time(self, service: Service) -> float:
        """Return how many seconds the service must keep running to count as converged.

        A new service has no update to monitor, so it needs at most 5 s. With a health check it needs no time at all,
        because a task counts as running only when its container is healthy.
        """
        declared = service.spec.update_policy.monitor or MONITOR
        if self.earlier:
            return declared
        return 0.0 if service.spec.template.has_health_check else min(declared, MONITOR)

    def _ran_before(self, tasks: Sequence[Task], service: Service) -> bool:
        """Return whether all tasks predate the deployment and none had failed. A crash-looping task also runs briefly."""
        return not self._new(tasks) and not any(health.has_failed(service, task) for task in self.earlier)

    def _is_crashing(self, snapshot: Snapshot, service: Service) -> bool:
        """Return whether the service's tasks have failed so often that waiting longer is pointless."""
        for task in snapshot.tasks_of(service):
            if task.id not in self._ignored and health.has_failed(service, task):
                self._failed.setdefault(task.id, (task.place, task.lacks_image))
        if not self._failed:
            return False
        if _max_count(slot for slot, no_image in self._failed.values() if no_image) >= FAILED_PULLS:
            return True
        restart = service.spec.template.restart
        too_late = lifetime.is_scheduled(service.spec) or restart.delay > max(self.deadline.left, lifetime.SCHEDULE)
        attempts = 1 if too_late else restart.starts
        is_loop = _max_count(slot for slot, _ in self._failed.values()) >= (attempts or CRASH_LOOP_FAILURES)
        if attempts is not None or not (stack := service.spec.stack):
            return is_loop
        if _others_are_starting(self._others(Scope.labeled(STACK, stack), snapshot, decides=is_loop), service):
            # Many services exit until their database is up, so count failures only after the rest of the stack has started.
            self._ignored |= self._failed.keys()
            self._failed.clear()
            return False
        return is_loop

    def _give_up(self, ending: Ending) -> ServiceNotConverged:
        """Find the cause, roll back where that helps, and return the error."""
        if ending == "removed" or not isinstance(self._last, tuple):
            return failure.explain(self.deployed.name, None, ending, Failure(), None)
        service, status = self._last
        earlier = {task.id for task in self.earlier}
        found = failure.find(self.engine, self.deployed, earlier, status, ending, self.registry_error)
        is_fatal = ending in _FATAL_ENDINGS or (ending == "late" and status.unschedulable)
        rolls_back = self.roll_back and is_fatal and rollback.is_possible(service, self.earlier)
        if rolls_back or _is_rolled_back_to_hold(service):
            self.report(f"{UPDATE_FAILED}rolling back")
            try:
                ending = rollback.run(self.engine, self.deployed.id, self.deadline, self.report)
            except OperationError as error:
                found = replace(found, reason=f"{found.reason}; the rollback failed: {error.cause}")
        crashing = {place for place, _ in self._failed.values()}
        return failure.explain(
            self.deployed.name, status, ending, found, failure.count_serving(self.engine, self.deployed.id, crashing)
        )


def _is_rolled_back_to_hold(service: Service) -> bool:
    """Return whether the engine's automatic rollback has restored the held spec, from which it starts no task."""
    return service.update.is_rollback and service.spec.is_held


def _is_starting_after_hold(service: Service, status: ServiceStatus) -> bool:
    """Return whether a rollback only seems complete, because the engine starts a held global service without an update."""
    return service.was_held and service.update.state == "rollback_completed" and not status.healthy


def _max_count(slots: Iterable[object]) -> int:
    """Return how often the most frequent slot occurs."""
    return max(Counter(slots).values(), default=0)


def _is_scheduled(service: Service) -> bool:
    """Return whether the service's tasks are one-shots that a long restart delay or an external scheduler runs again."""
    spec = service.spec
    if spec.is_job or not lifetime.is_one_shot(spec):
        return False
    return lifetime.is_scheduled(spec) or spec.labels.get(REPLICAS) == EXTERNAL


def _others_are_starting(snapshot: Snapshot, service: Service) -> bool:
    """Return whether other services in the snapshot of a Docker stack are still starting and are not in a crash loop."""
    for other in snapshot.services:
        if other.id == service.id:
            continue
        status = status_of(snapshot, other)
        failures = sum(health.has_failed(other, task) for task in snapshot.tasks_of(other))
        if not status.healthy and not status.unschedulable and failures < CRASH_LOOP_FAILURES:
            return True
    return False
