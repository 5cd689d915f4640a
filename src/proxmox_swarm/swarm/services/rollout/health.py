"""Compute the status of services: how many tasks are running, how many should be, and why the others are not.

The counts come from tasks and nodes, because the engine's own ``ServiceStatus`` counts tasks on a down node as running
(swarmkit manager/controlapi/service.go).
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.plural import form
from proxmox_swarm.common.redact import redact
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.engine import node_names, offline_label
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import HOLD, Mode, Service
from proxmox_swarm.swarm.engine.task_view import Task, group_tasks
from proxmox_swarm.swarm.objects.labels import DUE
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run, room, wrong_architecture
from proxmox_swarm.swarm.services.rollout import lifetime
from proxmox_swarm.swarm.services.rollout.data_problem import DataProblem, Remedy

#: The error of a task that no node can run (swarmkit manager/scheduler/scheduler.go, noSuitableNode).
_NO_NODE = "no suitable node"
#: Longer errors are truncated. `docker service ps --no-trunc` shows them in full.
_MAX_QUOTE_LENGTH = 240
#: Seconds after which a task of an update counts as stuck: without IP addresses ("new"), and in each later state.
_STUCK_WITHOUT_ADDRESS = 30.0
_STUCK_STARTING = 1800.0

#: The tasks of each slot, or of each node for a global service, newest first.
_Slots = Mapping[int | str, list[Task]]


@dataclass(frozen=True)
class ServiceStatus:
    """The status of one service.

    - ``wanted``: the number of tasks that should run, or the number of completions that a job requires.
    - ``completed``: the number of a job's completions; 0 for other services.
    - ``healthy``: all tasks are running. For a job: no task has failed without being completed later.
    - ``unschedulable``: all missing tasks are waiting for a suitable node.
    - ``starting``: the ids of nodes on which a missing task is starting, unless that task keeps failing.
    - ``stopped``: a task is missing, and the restart policy will not replace it.
    - ``stuck``: an update is waiting for a task that cannot start.
    - ``scheduled``: the service is healthy and between two runs. ``note`` gives the time of the next run.
    - ``exited``: the service stopped with exit status 0.
    - ``needs_up``: the service differs from its declaration in a way that `up` repairs.
    - ``awaits``: the offline workers that the service's only missing tasks are waiting for.
    - ``queued``: a missing task waits for a node or for its restart delay, and the task before it did not fail.
    - ``data``: why the service does not run with its node-local data. Only :mod:`data_health` sets this field.
    - ``remedy``: the command for a service whose tasks run, but do not work.
    """

    service_id: str
    name: str
    mode: Mode
    running: int
    wanted: int
    completed: int
    healthy: bool
    reason: str
    unschedulable: bool = False
    starting: frozenset[str] = frozenset()
    stopped: bool = False
    stuck: bool = False
    scheduled: bool = False
    note: str = ""
    exited: bool = False
    needs_up: bool = False
    rolled_back: bool = False
    awaits: tuple[str, ...] = ()
    queued: bool = False
    data: DataProblem | None = None
    remedy: Remedy | None = None

    @property
    def is_job(self) -> bool:
        """Whether the service is a job, whose tasks run to completion."""
        return self.mode.endswith("-job")

    @property
    def progress(self) -> str:
        """The progress as text, such as ``2 of 3 running``."""
        if self.is_job:
            return f"{self.completed} of {self.wanted} completed"
        return f"{self.running} of {self.wanted} running"


def has_failed(service: Service, task: Task) -> bool:
    """Return whether a task ended with an error, or ended at all although its service is long-running."""
    if not task.is_complete:
        return task.has_failed
    return not service.spec.is_job and not lifetime.is_one_shot(service.spec, task)


def compute_statuses(
    services: Sequence[Service], tasks: Sequence[Task], all_nodes: Sequence[Node], now: float | None = None
) -> tuple[ServiceStatus, ...]:
    """Return the status of each service, sorted by name, given all tasks and nodes. ``now`` is a Unix timestamp."""
    now = cluster_time.now() if now is None else now
    by_id = {node.id: node for node in all_nodes}
    by_service = group_tasks(tasks, lambda task: task.service_id)
    found = [_judge(service, by_service.get(service.id, []), by_id, now) for service in services]
    return tuple(sorted(found, key=lambda service: service.name))


def _slots_of(service: Service, tasks: Sequence[Task], by_id: Mapping[str, Node]) -> _Slots:
    """Group the tasks that count: those of a job's current run, and those on the nodes that a global service needs."""
    is_global = service.spec.is_global
    if service.spec.is_job:
        tasks = [task for task in tasks if task.job_iteration == service.job_iteration]
    newest_first = sorted(tasks, key=lambda task: task.created_at, reverse=True)
    slots: _Slots = group_tasks(newest_first, lambda task: task.node_id if is_global else task.slot)
    return {
        place: history
        for place, history in slots.items()
        if not is_global or _should_have_task(service, history, by_id.get(history[0].node_id))
    }


def _judge(service: Service, tasks: list[Task], by_id: Mapping[str, Node], now: float) -> ServiceStatus:
    mode, slots = service.spec.mode, _slots_of(service, tasks, by_id)
    down = {t.node_id for t in tasks if t.node_id and (t.node_id not in by_id or by_id[t.node_id].is_down)}
    if service.spec.is_job:
        return _judge_job(service, mode, slots, down, by_id)
    if service.spec.is_held:
        reason = "stopped until its previous containers have exited. If that command was interrupted, `up` starts it"
        return ServiceStatus(service.id, service.name, mode, 0, service.spec.replicas, 0, False, reason, needs_up=True)
    running = sum(any(task.is_serving(down) for task in history) for history in slots.values())
    wanted = service.spec.replicas if mode == "replicated" else len(slots)
    absent = [history for history in slots.values() if not any(task.is_serving(down) for task in history)]
    idle = [history for history in absent if _is_between_runs(service, history, down)]
    missing = [history for history in absent if history not in idle]
    # The task that a hold has left without a node is about to be replaced.
    is_released = all(any(one.text == HOLD for one in history[0].template.constraints) for history in absent)
    unschedulable = not is_released and all(_NO_NODE in error_of(history[0]) for history in absent)
    # The updater treats a successful exit during its monitoring period as a failure (swarmkit orchestrator/update).
    ran_successfully = idle and not missing and all(history[0].matches(service.spec) for history in slots.values())
    paused = "" if ran_successfully else _pause_reason(service)
    stuck = _stuck_reason(service, slots, down, by_id, now)
    awaits = _awaited_workers(service, by_id.values(), running, wanted - len(absent)) if unschedulable else ()
    lacks_tasks = running + len(idle) < wanted and not awaits
    healthy = not (lacks_tasks or paused or stuck)
    last = [history[0] for history in missing if lacks_tasks and lifetime.is_last(service.spec, history[0])]
    ended = _describe_exit(service, last[0], by_id) if last and last[0].is_complete else ""
    task_reason = ended or (
        _reason([task for history in missing for task in history], down, by_id) if lacks_tasks else ""
    )
    unplaced = any(_NO_NODE in error_of(history[0]) for history in slots.values())
    platform = wrong_architecture(service.spec, by_id.values()) if unplaced and not healthy else ""
    waiting = f"waiting for offline {form(awaits, 'worker')}: {', '.join(awaits)}" if awaits else ""
    scheduled = healthy and bool(idle) and lifetime.is_scheduled(service.spec)
    return ServiceStatus(
        service.id,
        service.name,
        mode,
        running,
        wanted,
        0,
        healthy,
        "; ".join(filter(None, (paused, stuck, task_reason, platform))),
        unschedulable,
        starting=frozenset(history[0].node_id for history in missing if not healthy and _is_starting(history)),
        stopped=bool(last),
        exited=bool(ended),
        stuck=bool(stuck),
        scheduled=scheduled,
        note="; ".join(
            filter(None, (waiting, _rollback_note(service), _next_run(service, idle, now) if scheduled else ""))
        ),
        rolled_back=service.update.is_rollback,
        awaits=awaits if healthy else (),
        queued=any(_is_queued(history) for history in missing),
    )


def _awaited_workers(service: Service, all_nodes: Collection[Node], running: int, placed: int) -> tuple[str, ...]:
    """Return the offline workers that could run the service's unassigned tasks. ``placed`` counts the other tasks.

    If other nodes may run the service, the result is empty unless it is running on them. Otherwise an offline worker
    would hide that the service is down.
    """
    spec = service.spec
    eligible = [node for node in all_nodes if node.is_active and may_run(spec, node)]
    offline = [node for node in eligible if offline_label.is_offline(node)]
    others = [node for node in eligible if node not in offline]
    if others and not (0 < running == placed and all(node.is_ready for node in others)):
        return ()
    return tuple(sorted(node.hostname for node in offline if room(spec, node, ())))


def _judge_job(service: Service, mode: Mode, slots: _Slots, down: set[str], by_id: Mapping[str, Node]) -> ServiceStatus:
    open_slots = [history for history in slots.values() if not any(task.is_complete for task in history)]
    completed = len(slots) - len(open_slots)
    wanted = service.spec.total_completions if mode == "replicated-job" else len(slots)
    running = sum(t.is_running and t.node_id not in down for history in open_slots for t in history)
    failing = [t for history in open_slots if any(error_of(task) for task in history) for t in history]
    healthy = completed >= wanted or not failing
    reason = "" if healthy else _reason(failing, down, by_id)
    if DUE in service.spec.labels:
        reason = "it has not completed since its data was replaced, and runs again in the next deployment"
        return ServiceStatus(service.id, service.name, mode, running, wanted, completed, False, reason, needs_up=True)
    if wanted and not service.spec.max_concurrent:
        healthy, reason = False, "it failed in the last deployment, and runs again in the next one"
    return ServiceStatus(service.id, service.name, mode, running, wanted, completed, healthy, reason)


def _should_have_task(service: Service, history: Sequence[Task], node: Node | None) -> bool:
    """Return whether a global service should have a task on this node, based on the node's task history."""
    if node is None or node.is_down:
        return any(task.is_complete for task in history)
    if any(task.is_wanted for task in history):
        return True
    # The task ended and the restart policy does not replace it. A task that the swarm stopped has the state "shutdown".
    return (history[0].has_failed or history[0].is_complete) and is_schedulable(service.spec, node)


def _is_starting(history: Sequence[Task]) -> bool:
    """Return whether the newest task of a slot will probably run soon.

    The result is false if the task is waiting for its restart delay, or if the two previous tasks failed (or the only
    previous task in the history).
    """
    newest, before = history[0], [task.has_failed for task in history[1:3]]
    soon = newest.desired_state == "running" and newest.is_starting and newest.node_id
    return bool(soon) and not error_of(newest) and not (before and all(before))


def _is_queued(history: Sequence[Task]) -> bool:
    """Return whether a slot's newest task has yet to start. The failure of a task that the swarm gave up does not count.

    After an outage, the node reports its old task as failed, which is later than the creation of the new task.
    """
    newest = history[0]
    failed = any(task.has_failed and task.changed_at <= newest.created_at for task in history[1:2])
    return newest.is_wanted and (newest.state == "pending" or newest.is_starting) and not failed


def _is_between_runs(service: Service, history: Sequence[Task], down: Collection[str]) -> bool:
    """Return whether a slot's last run completed as intended, and nothing blocks the next run."""
    newest = history[0]
    if not newest.is_complete:
        waits = (newest.is_unassigned or newest.is_starting) and not error_of(newest)
        if not waits or newest.node_id in down or len(history) == 1:
            return False
        newest = history[1]
    return newest.is_complete and not has_failed(service, newest)


def _next_run(service: Service, idle: Sequence[Sequence[Task]], now: float) -> str:
    ends = [lifetime.changed_at(next(t for t in history if t.is_complete)) or now for history in idle]
    remaining = max(0.0, min(ends) + service.spec.template.restart.delay - now)
    return f"last run succeeded, next in {math.ceil(remaining / 60)} min"


def _describe_exit(service: Service, task: Task, by_id: Mapping[str, Node]) -> str:
    condition = service.spec.template.restart.condition
    policy = "max_attempts is exhausted" if condition == "any" else f"restart_policy {condition} does not restart it"
    return f"exited with 0{_where_and_when(task, by_id)}, and {policy}"


def _stuck_reason(service: Service, slots: _Slots, down: set[str], by_id: Mapping[str, Node], now: float) -> str:
    """Return why an update in progress cannot continue, or "". The updater waits for each new task indefinitely."""
    if not service.update.in_progress:
        return ""
    for history in slots.values():
        # Where the old task has been stopped, the slot is reported as missing instead.
        serving = any(task.is_serving(down) for task in history)
        for task in history if serving else ():
            if task.is_starting and task.node_id in down:
                return f"update is stuck: its new task is on {_hostname(task, by_id)}, which is down"
        newest = history[0]
        if serving and newest.is_wanted and (newest.is_unassigned or newest.is_starting):
            timeout = _STUCK_WITHOUT_ADDRESS if newest.state == "new" else _STUCK_STARTING
            late = now - (lifetime.changed_at(newest) or now) > timeout
            if late or _NO_NODE in error_of(newest):
                return f"update is stuck: {_reason([newest], down, by_id)}"
    return ""


def _rollback_note(service: Service) -> str:
    """Return the note for a service that was rolled back, or "" for any other service."""
    if not service.update.is_rollback:
        return ""
    if service.update.state == "rollback_started":
        return "is being rolled back"
    when = service.update.started_at[:16].replace("T", " ")
    return f"rolled back{f' at {when} UTC' if when else ''}; `plan` shows whether `up` would change it again"


def _pause_reason(service: Service) -> str:
    """Return why the service's update is paused, or "" if it is not paused."""
    return _quoted(service.update.message or "update paused") if service.update.is_paused else ""


def _reason(tasks: Sequence[Task], down: set[str], by_id: Mapping[str, Node]) -> str:
    """Explain why tasks are not running: by their newest error or, without an error, by their states."""
    failed = [task for task in tasks if error_of(task)]
    if failed:
        newest = max(failed, key=lambda task: task.changed_at)
        return f"{newest.state}{_where_and_when(newest, by_id)}: {error_of(newest)}"
    lost = sorted({_hostname(task, by_id) for task in tasks if task.node_id in down})
    states = Counter(task.state for task in tasks if task.is_wanted)
    parts = [f"{', '.join(lost)} {form(lost, 'is', 'are')} down"] if lost else []
    parts += [f"{count} {state}" for state, count in sorted(states.items()) if state != "running"]
    if states["new"]:
        parts.append("waiting for a network address: a subnet may be full or overlap another")
    return ", ".join(parts) or "no task created yet"


def _where_and_when(task: Task, by_id: Mapping[str, Node]) -> str:
    where = f" on {_hostname(task, by_id)}" if task.node_id else ""
    when = task.changed_at[:19].replace("T", " ")
    return f"{where} at {when} UTC" if when else where


def error_of(task: Task) -> str:
    """Return why a task failed or is pending, quoted and on one line, or "" if the task has no error."""
    image = task.template.image.partition("@")[0]
    if task.lacks_image and image not in task.error:  # A network error names only the registry's URL.
        return f"pulling {printable(image)} failed: {_quoted(task.error)}"
    if task.error:
        return _quoted(task.error)
    return (task.message or "no reason given") if task.has_failed else ""


def _quoted(text: str) -> str:
    line = " ".join(printable(redact(text)).split())
    if len(line) > _MAX_QUOTE_LENGTH:
        line = re.sub(r"\b([0-9a-f]{12})[0-9a-f]{52}\b", r"\1…", line)
    half = _MAX_QUOTE_LENGTH // 2  # The cause is at the end.
    return f'"{line}"' if len(line) <= _MAX_QUOTE_LENGTH else f'"{line[:half]}…{line[-half:]}"'


def _hostname(task: Task, by_id: Mapping[str, Node]) -> str:
    return node_names.by_id(by_id.values()).get(task.node_id, "a removed node")
