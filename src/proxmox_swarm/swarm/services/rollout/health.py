"""Compute the status of services: how many tasks are running, how many should be, and why the others are not.

The counts come from tasks and nodes, because the engine's own ``ServiceStatus`` counts tasks on a down node as running
(swarmkit manager/controlapi/service.go).
"""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.plural import form
from proxmox_swarm.common.redact import redact
from proxmox_swarm.common.steps import printable
from proxmox_swarm.swarm.engine import node_names, nodes, offline_label
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.tasks import UNASSIGNED, matches_spec, state_of, time_of
from proxmox_swarm.swarm.services.placement import is_schedulable, may_run, room, wrong_architecture
from proxmox_swarm.swarm.services.rollout import lifetime
from proxmox_swarm.swarm.services.rollout.data_problem import DataProblem
from proxmox_swarm.swarm.services.service_spec import MODES, Mode

_FAILED = ("failed", "rejected")
_STOPPED = ("shutdown", "remove")
#: The states of a task between its assignment to a node and running, which includes passing its health check.
_STARTING = ("assigned", "accepted", "preparing", "ready", "starting")
#: The error of a task that no node can run (swarmkit manager/scheduler/scheduler.go, noSuitableNode).
_NO_NODE = "no suitable node"
#: Longer errors are truncated. `docker service ps --no-trunc` shows them in full.
_MAX_QUOTE_LENGTH = 240
#: Seconds in each state after which a task of an update counts as stuck. A task is "new" until it has its IP addresses.
_STUCK_AFTER = {"new": 30.0, **dict.fromkeys(("pending", *_STARTING), 1800.0)}


@dataclass(frozen=True)
class ServiceStatus:
    """The status of one service.

    - ``wanted``: the number of tasks that should run, or the number of completions that a job requires.
    - ``completed``: the number of a job's completions; 0 for other services.
    - ``whole``: all tasks are running. For a job: no task has failed without being completed later.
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
    """

    service_id: str
    name: str
    mode: Mode
    running: int
    wanted: int
    completed: int
    whole: bool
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


def mode_of(service: Json) -> Mode:
    """Return the mode of a service."""
    return next(mode for key, mode in MODES.items() if key in (service["Spec"].get("Mode") or {"Replicated": {}}))


def replicas_of(service: Json) -> int:
    """Return the number of tasks that a replicated service should have."""
    replicas = ((service["Spec"].get("Mode") or {}).get("Replicated") or {}).get("Replicas")
    return 1 if replicas is None else int(replicas)


def update_of(service: Json) -> str:
    """Return the state of a service's last update (updating, completed, paused, …), or "" if it replaced no tasks."""
    return str((service.get("UpdateStatus") or {}).get("State") or "")


def is_rolled_back(service: Json) -> bool:
    """Return whether a service's last update was rolled back, or is being rolled back."""
    return update_of(service).startswith("rollback")


def is_task_starting(task: Json) -> bool:
    """Return whether a task is starting on its node."""
    return state_of(task) in _STARTING


def is_task_running(task: Json, down: Collection[str]) -> bool:
    """Return whether a task is running and should be. A task on a ``down`` node is not, despite its stale state."""
    return task.get("DesiredState") == "running" and state_of(task) == "running" and str(task.get("NodeID")) not in down


def has_failed(service: Json, task: Json) -> bool:
    """Return whether a task ended with an error, or ended at all although its service is long-running."""
    if state_of(task) != "complete":
        return state_of(task) in _FAILED
    return not mode_of(service).endswith("-job") and not lifetime.is_one_shot(service["Spec"], task)


def compute_statuses(
    services: Sequence[Json], tasks: Sequence[Json], all_nodes: Sequence[Json], now: float | None = None
) -> tuple[ServiceStatus, ...]:
    """Return the status of each service, sorted by name, given all tasks and nodes. ``now`` is a Unix timestamp."""
    now = time.time() if now is None else now
    by_id = {node["ID"]: node for node in all_nodes}
    by_service: dict[str, list[Json]] = {}
    for task in tasks:
        by_service.setdefault(task.get("ServiceID") or "", []).append(task)
    found = [_judge(service, by_service.get(service["ID"], []), by_id, now) for service in services]
    return tuple(sorted(found, key=lambda service: service.name))


def _judge(service: Json, tasks: list[Json], by_id: Mapping[str, Json], now: float) -> ServiceStatus:
    mode = mode_of(service)
    down = {t["NodeID"] for t in tasks if t.get("NodeID") and _is_down(by_id.get(t["NodeID"]))}
    if mode.endswith("-job"):
        iteration = _index((service.get("JobStatus") or {}).get("JobIteration"))
        tasks = [task for task in tasks if _index(task.get("JobIteration")) == iteration]
    slots: dict[Any, list[Json]] = {}  # The tasks of each slot, or of each node for a global service, newest first.
    for task in sorted(tasks, key=lambda task: str(task.get("CreatedAt") or ""), reverse=True):
        slots.setdefault(task.get("NodeID") if mode.startswith("global") else task.get("Slot", 0), []).append(task)
    if mode.startswith("global"):
        slots = {
            node: history for node, history in slots.items() if _should_have_task(service, history, by_id.get(node))
        }
    if mode.endswith("-job"):
        return _judge_job(service, mode, slots, down, by_id)
    running = sum(any(is_task_running(task, down) for task in history) for history in slots.values())
    wanted = replicas_of(service) if mode == "replicated" else len(slots)
    absent = [history for history in slots.values() if not any(is_task_running(task, down) for task in history)]
    idle = [history for history in absent if _is_between_runs(service, history, down)]
    missing = [history for history in absent if history not in idle]
    no_place = bool(absent) and all(_NO_NODE in error_of(history[0]) for history in absent)
    # The updater treats a successful exit during its monitoring period as a failure (swarmkit orchestrator/update).
    ran_successfully = (
        idle and not missing and all(matches_spec(history[0], service["Spec"]) for history in slots.values())
    )
    paused = "" if ran_successfully else _pause_reason(service)
    stuck = _stuck_reason(service, slots, down, by_id, now)
    awaits = _awaited_workers(service, by_id.values(), running, wanted - len(absent)) if no_place else ()
    lacks_tasks = running + len(idle) < wanted and not awaits
    whole = not (lacks_tasks or paused or stuck)
    last = [history[0] for history in missing if lacks_tasks and lifetime.is_last(service["Spec"], history[0])]
    ended = _describe_exit(service, last[0], by_id) if last and state_of(last[0]) == "complete" else ""
    task_reason = ended or (
        _reason([task for history in missing for task in history], down, by_id) if lacks_tasks else ""
    )
    unplaced = any(_NO_NODE in error_of(history[0]) for history in slots.values())
    platform = wrong_architecture(service["Spec"], by_id.values()) if unplaced and not whole else ""
    waiting = f"waiting for offline {form(awaits, 'worker')}: {', '.join(awaits)}" if awaits else ""
    scheduled = whole and bool(idle) and lifetime.is_scheduled(service["Spec"])
    return ServiceStatus(
        service["ID"],
        service["Spec"]["Name"],
        mode,
        running,
        wanted,
        0,
        whole,
        "; ".join(filter(None, (paused, stuck, task_reason, platform))),
        no_place,
        starting=frozenset(str(history[0]["NodeID"]) for history in missing if not whole and _is_starting(history)),
        stopped=bool(last),
        exited=bool(ended),
        stuck=bool(stuck),
        scheduled=scheduled,
        note="; ".join(
            filter(None, (waiting, _rollback_note(service), _next_run(service, idle, now) if scheduled else ""))
        ),
        rolled_back=is_rolled_back(service),
        awaits=awaits if whole else (),
        queued=any(_is_queued(history) for history in missing),
    )


def _awaited_workers(service: Json, all_nodes: Collection[Json], running: int, placed: int) -> tuple[str, ...]:
    """Return the offline workers that could run the service's unassigned tasks. ``placed`` counts the other tasks.

    If other nodes may run the service, the result is empty unless it is running on them. Otherwise an offline worker
    would hide that the service is down.
    """
    spec = service["Spec"]
    eligible = [node for node in all_nodes if nodes.availability_of(node) == "active" and may_run(spec, node)]
    offline = [node for node in eligible if offline_label.is_offline(node)]
    others = [node for node in eligible if node not in offline]
    if others and not (0 < running == placed and all(map(nodes.is_ready, others))):
        return ()
    return tuple(sorted(nodes.hostname_of(node) for node in offline if room(spec, node, ())))


def _judge_job(
    service: Json, mode: Mode, slots: Mapping[Any, list[Json]], down: set[str], by_id: Mapping[str, Json]
) -> ServiceStatus:
    open_slots = [history for history in slots.values() if not any(state_of(task) == "complete" for task in history)]
    completed = len(slots) - len(open_slots)
    total = ((service["Spec"].get("Mode") or {}).get("ReplicatedJob") or {}).get("TotalCompletions", 1)
    wanted = int(total) if mode == "replicated-job" else len(slots)
    running = sum(state_of(t) == "running" and t.get("NodeID") not in down for history in open_slots for t in history)
    failing = [t for history in open_slots if any(error_of(task) for task in history) for t in history]
    whole = completed >= wanted or not failing
    reason = "" if whole else _reason(failing, down, by_id)
    return ServiceStatus(service["ID"], service["Spec"]["Name"], mode, running, wanted, completed, whole, reason)


def _should_have_task(service: Json, history: Sequence[Json], node: Json | None) -> bool:
    """Return whether a global service should have a task on this node, based on the node's task history."""
    if node is None or _is_down(node):
        return any(state_of(task) == "complete" for task in history)
    if any(task.get("DesiredState") not in _STOPPED for task in history):
        return True
    # The task ended and the restart policy does not replace it. A task that the swarm stopped has the state "shutdown".
    return state_of(history[0]) in (*_FAILED, "complete") and is_schedulable(service["Spec"], node)


def _is_starting(history: Sequence[Json]) -> bool:
    """Return whether the newest task of a slot will probably run soon.

    The result is false if the task is waiting for its restart delay, or if the two previous tasks failed (or the only
    previous task in the history).
    """
    newest, before = history[0], [state_of(task) in _FAILED for task in history[1:3]]
    soon = newest.get("DesiredState") == "running" and is_task_starting(newest) and newest.get("NodeID")
    return bool(soon) and not error_of(newest) and not (before and all(before))


def _is_queued(history: Sequence[Json]) -> bool:
    """Return whether a slot's newest task has yet to start. The failure of a task that the swarm gave up does not count.

    After an outage, the node reports its old task as failed, which is later than the creation of the new task.
    """
    newest = history[0]
    failed = any(state_of(task) in _FAILED and time_of(task) <= newest.get("CreatedAt", "") for task in history[1:2])
    return newest.get("DesiredState") not in _STOPPED and state_of(newest) in ("pending", *_STARTING) and not failed


def _is_between_runs(service: Json, history: Sequence[Json], down: Collection[str]) -> bool:
    """Return whether a slot's last run completed as intended, and nothing blocks the next run."""
    newest = history[0]
    if state_of(newest) != "complete":
        waits = state_of(newest) in (*UNASSIGNED, *_STARTING) and not error_of(newest)
        if not waits or newest.get("NodeID") in down or len(history) == 1:
            return False
        newest = history[1]
    return state_of(newest) == "complete" and not has_failed(service, newest)


def _next_run(service: Json, idle: Sequence[Sequence[Json]], now: float) -> str:
    ends = [lifetime.changed_at(next(t for t in history if state_of(t) == "complete")) or now for history in idle]
    remaining = max(0.0, min(ends) + lifetime.delay_of(service["Spec"]) - now)
    return f"last run succeeded, next in {math.ceil(remaining / 60)} min"


def _describe_exit(service: Json, task: Json, by_id: Mapping[str, Json]) -> str:
    condition = lifetime.condition_of(service["Spec"])
    policy = "max_attempts is exhausted" if condition == "any" else f"restart_policy {condition} does not restart it"
    return f"exited with 0{_where_and_when(task, by_id)}, and {policy}"


def _stuck_reason(
    service: Json, slots: Mapping[Any, list[Json]], down: set[str], by_id: Mapping[str, Json], now: float
) -> str:
    """Return why an update in progress cannot continue, or "". The updater waits for each new task indefinitely."""
    if update_of(service) not in ("updating", "rollback_started"):
        return ""
    for history in slots.values():
        # Where the old task has been stopped, the slot is reported as missing instead.
        serving = any(is_task_running(task, down) for task in history)
        for task in history if serving else ():
            if is_task_starting(task) and task.get("NodeID") in down:
                return f"update is stuck: its new task is on {_hostname(task, by_id)}, which is down"
        newest = history[0]
        if serving and newest.get("DesiredState") not in _STOPPED and state_of(newest) in _STUCK_AFTER:
            late = now - (lifetime.changed_at(newest) or now) > _STUCK_AFTER[state_of(newest)]
            if late or _NO_NODE in error_of(newest):
                return f"update is stuck: {_reason([newest], down, by_id)}"
    return ""


def _rollback_note(service: Json) -> str:
    """Return the note for a service that was rolled back, or "" for any other service."""
    if not is_rolled_back(service):
        return ""
    if update_of(service) == "rollback_started":
        return "is being rolled back"
    when = str(service["UpdateStatus"].get("StartedAt") or "")[:16].replace("T", " ")
    return f"rolled back{f' at {when} UTC' if when else ''}; `plan` shows whether `up` would change it again"


def _pause_reason(service: Json) -> str:
    """Return why the service's update is paused, or "" if it is not paused."""
    update = service.get("UpdateStatus") or {}
    if update.get("State") not in ("paused", "rollback_paused"):
        return ""
    return _quoted(str(update.get("Message") or "update paused"))


def _reason(tasks: Sequence[Json], down: set[str], by_id: Mapping[str, Json]) -> str:
    """Explain why tasks are not running: by their newest error or, without an error, by their states."""
    failed = [task for task in tasks if error_of(task)]
    if failed:
        newest = max(failed, key=lambda task: str((task.get("Status") or {}).get("Timestamp") or ""))
        return f"{state_of(newest)}{_where_and_when(newest, by_id)}: {error_of(newest)}"
    lost = sorted({_hostname(task, by_id) for task in tasks if task.get("NodeID") in down})
    states = Counter(state_of(task) for task in tasks if task.get("DesiredState") not in _STOPPED)
    parts = [f"{', '.join(lost)} {form(lost, 'is', 'are')} down"] if lost else []
    parts += [f"{count} {state}" for state, count in sorted(states.items()) if state != "running"]
    if states["new"]:
        parts.append("waiting for a network address: a subnet may be full or overlap another")
    return ", ".join(parts) or "no task created yet"


def _where_and_when(task: Json, by_id: Mapping[str, Json]) -> str:
    where = f" on {_hostname(task, by_id)}" if task.get("NodeID") else ""
    when = str((task.get("Status") or {}).get("Timestamp") or "")[:19].replace("T", " ")
    return f"{where} at {when} UTC" if when else where


def error_of(task: Json) -> str:
    """Return why a task failed or is pending, quoted and on one line, or "" if the task has no error."""
    status = task.get("Status") or {}
    if status.get("Err"):
        return _quoted(str(status["Err"]))
    return str(status.get("Message") or "no reason given") if state_of(task) in _FAILED else ""


def _quoted(text: str) -> str:
    line = " ".join(printable(redact(text)).split())
    return f'"{line}"' if len(line) <= _MAX_QUOTE_LENGTH else f'"{line[:_MAX_QUOTE_LENGTH]}…"'


def _hostname(task: Json, by_id: Mapping[str, Json]) -> str:
    return node_names.by_id(by_id.values()).get(task.get("NodeID") or "", "a removed node")


def _is_down(node: Json | None) -> bool:
    return node is None or nodes.state_of(node) == "down"


def _index(version: Json | None) -> int:
    return int((version or {}).get("Index") or 0)  # The engine omits an index of 0.
