"""The status of services: how many tasks run, how many should, and the engine's reason for those that do not.

Counted from tasks and nodes, because the engine's own ``ServiceStatus`` counts tasks on a node that is down as running
(swarmkit manager/controlapi/service.go).
"""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.redact import redact
from proxmox_swarm.common.steps import printable
from proxmox_swarm.swarm.engine import node_names, nodes, offline_label
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.tasks import UNASSIGNED, is_of, state_of
from proxmox_swarm.swarm.services.placement import may_run, room, takes_tasks, wrong_architecture
from proxmox_swarm.swarm.services.rollout import lifetime
from proxmox_swarm.swarm.services.service_spec import MODES, Mode

_FAILED = ("failed", "rejected")
_STOPPED = ("shutdown", "remove")
#: From when a task has a node until it runs; with a health check, until that has passed.
_STARTING = ("assigned", "accepted", "preparing", "ready", "starting")
#: The error of a task that no node can take (swarmkit manager/scheduler/scheduler.go, noSuitableNode).
_NO_NODE = "no suitable node"
#: Longer errors are cut: `docker service ps --no-trunc` has the rest.
_QUOTED = 240
#: Seconds after which a task of an update is stuck in a state. It is "new" until it has its network addresses.
_STUCK_AFTER = {"new": 30.0, **dict.fromkeys(("pending", *_STARTING), 1800.0)}


@dataclass(frozen=True)
class ServiceStatus:
    """One service. ``wanted`` counts tasks that should run, for a job completions; ``completed`` is 0 for any other.

    ``whole``: all of them run. A job is whole unless a task of it failed and was not completed afterwards. ``no_place``: all
    missing tasks wait for a suitable node. ``starting``: the nodes on which a missing task is starting; one that keeps
    failing does not count. ``stopped``: a task is missing and the restart policy starts no other. ``stuck``: an update waits
    for a task that cannot start. ``scheduled``: it is whole between two runs, and ``note`` says when the next one is.
    ``exited``: it stopped with exit status 0. ``needs_up``: it differs from its declaration in a way that `up` repairs.
    ``awaits``: it is whole but for tasks that wait for these offline workers.
    """

    service_id: str
    name: str
    mode: Mode
    running: int
    wanted: int
    completed: int
    whole: bool
    reason: str
    no_place: bool = False
    starting: frozenset[str] = frozenset()
    stopped: bool = False
    stuck: bool = False
    scheduled: bool = False
    note: str = ""
    exited: bool = False
    needs_up: bool = False
    rolled_back: bool = False
    awaits: tuple[str, ...] = ()

    @property
    def is_job(self) -> bool:
        """Whether its tasks are meant to complete."""
        return self.mode.endswith("-job")

    @property
    def progress(self) -> str:
        """Its progress in words."""
        if self.is_job:
            return f"{self.completed} of {self.wanted} completed"
        return f"{self.running} of {self.wanted} running"


def mode_of(service: Json) -> Mode:
    """The mode of a service."""
    return next(mode for key, mode in MODES.items() if key in (service["Spec"].get("Mode") or {"Replicated": {}}))


def replicas_of(service: Json) -> int:
    """How many tasks a replicated service should have."""
    replicas = ((service["Spec"].get("Mode") or {}).get("Replicated") or {}).get("Replicas")
    return 1 if replicas is None else int(replicas)


def update_of(service: Json) -> str:
    """The state of its last update: updating, completed, paused, rollback_started, …; "" where no task was changed."""
    return str((service.get("UpdateStatus") or {}).get("State") or "")


def is_rolled_back(service: Json) -> bool:
    """Whether its last update was undone, or is being undone."""
    return update_of(service).startswith("rollback")


def is_coming(task: Json) -> bool:
    """Whether a task is starting on its node."""
    return state_of(task) in _STARTING


def runs(task: Json, down: Collection[str]) -> bool:
    """Whether a task runs and should. On a node that is ``down`` none does, whatever its record says for another day."""
    return task.get("DesiredState") == "running" and state_of(task) == "running" and str(task.get("NodeID")) not in down


def has_failed(service: Json, task: Json) -> bool:
    """Whether a task ended in a way that it should not: with an error, or at all if the service is a server."""
    if state_of(task) != "complete":
        return state_of(task) in _FAILED
    return not mode_of(service).endswith("-job") and not lifetime.is_one_shot(service["Spec"], task)


def judge(
    services: Sequence[Json], tasks: Sequence[Json], all_nodes: Sequence[Json], now: float | None = None
) -> tuple[ServiceStatus, ...]:
    """The status of each service, sorted by name, from all tasks and nodes of the swarm; ``now`` in seconds since 1970."""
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
    slots: dict[Any, list[Json]] = {}  # the tasks of each slot, or node for a global service; the newest first
    for task in sorted(tasks, key=lambda task: str(task.get("CreatedAt") or ""), reverse=True):
        slots.setdefault(task.get("NodeID") if mode.startswith("global") else task.get("Slot", 0), []).append(task)
    if mode.startswith("global"):
        slots = {node: found for node, found in slots.items() if _belongs(service, found, by_id.get(node))}
    if mode.endswith("-job"):
        return _judge_job(service, mode, slots, down, by_id)
    running = sum(any(runs(task, down) for task in found) for found in slots.values())
    wanted = replicas_of(service) if mode == "replicated" else len(slots)
    absent = [found for found in slots.values() if not any(runs(task, down) for task in found)]
    resting = [found for found in absent if _is_resting(service, found, down)]
    missing = [found for found in absent if found not in resting]
    no_place = bool(absent) and all(_NO_NODE in error_of(found[0]) for found in absent)
    # The updater takes a run that ends well within its monitoring time for a failure (swarmkit orchestrator/update).
    ran_well = resting and not missing and all(is_of(found[0], service["Spec"]) for found in slots.values())
    paused = "" if ran_well else _paused(service)
    stuck = _stuck(service, slots, down, by_id, now)
    awaits = _awaited(service, by_id.values(), running, wanted - len(absent)) if no_place else ()
    lacks = running + len(resting) < wanted and not awaits
    whole = not (lacks or paused or stuck)
    last = [found[0] for found in missing if lacks and lifetime.is_last(service["Spec"], found[0])]
    ended = _ended(service, last[0], by_id) if last and state_of(last[0]) == "complete" else ""
    why = ended or (_reason([task for found in missing for task in found], down, by_id) if lacks else "")
    unplaced = any(_NO_NODE in error_of(found[0]) for found in slots.values())
    platform = wrong_architecture(service["Spec"], by_id.values()) if unplaced and not whole else ""
    waiting = f"waits for offline workers: {', '.join(awaits)}" if awaits else ""
    scheduled = whole and bool(resting) and lifetime.is_scheduled(service["Spec"])
    return ServiceStatus(
        service["ID"],
        service["Spec"]["Name"],
        mode,
        running,
        wanted,
        0,
        whole,
        "; ".join(filter(None, (paused, stuck, why, platform))),
        no_place,
        starting=frozenset(str(found[0]["NodeID"]) for found in missing if not whole and _is_starting(found)),
        stopped=bool(last),
        exited=bool(ended),
        stuck=bool(stuck),
        scheduled=scheduled,
        note="; ".join(
            filter(None, (waiting, _rollback(service), _next_run(service, resting, now) if scheduled else ""))
        ),
        rolled_back=is_rolled_back(service),
        awaits=awaits if whole else (),
    )


def _awaited(service: Json, all_nodes: Collection[Json], running: int, placed: int) -> tuple[str, ...]:
    """The offline workers that would take the tasks which have no node. ``placed`` tasks need none of them.

    A service that may run on other nodes must run there: else the workers would hide that it is down.
    """
    spec = service["Spec"]
    able = [node for node in all_nodes if nodes.availability_of(node) == "active" and may_run(spec, node)]
    offline = [node for node in able if offline_label.is_offline(node)]
    others = [node for node in able if node not in offline]
    if others and not (0 < running == placed and all(map(nodes.is_ready, others))):
        return ()
    return tuple(sorted(nodes.hostname_of(node) for node in offline if room(spec, node, ())))


def _judge_job(
    service: Json, mode: Mode, slots: Mapping[Any, list[Json]], down: set[str], by_id: Mapping[str, Json]
) -> ServiceStatus:
    open_slots = [found for found in slots.values() if not any(state_of(task) == "complete" for task in found)]
    completed = len(slots) - len(open_slots)
    total = ((service["Spec"].get("Mode") or {}).get("ReplicatedJob") or {}).get("TotalCompletions", 1)
    wanted = int(total) if mode == "replicated-job" else len(slots)
    running = sum(state_of(t) == "running" and t.get("NodeID") not in down for found in open_slots for t in found)
    failing = [t for found in open_slots if any(error_of(task) for task in found) for t in found]
    whole = completed >= wanted or not failing
    reason = "" if whole else _reason(failing, down, by_id)
    return ServiceStatus(service["ID"], service["Spec"]["Name"], mode, running, wanted, completed, whole, reason)


def _belongs(service: Json, found: Sequence[Json], node: Json | None) -> bool:
    """Whether a global service should have a task on this node, judged by the tasks that the swarm has created there."""
    if node is None or _is_down(node):
        return any(state_of(task) == "complete" for task in found)
    if any(task.get("DesiredState") not in _STOPPED for task in found):
        return True
    # It failed, and its restart policy does not start it again. A task that was shut down in an orderly way ends otherwise.
    return state_of(found[0]) in (*_FAILED, "complete") and takes_tasks(service["Spec"], node)


def _is_starting(found: Sequence[Json]) -> bool:
    """Whether the newest task of a slot will probably run soon.

    Not if it waits for the delay of its restart policy, nor if the two tasks before it failed, or the only one that the
    swarm keeps.
    """
    newest, before = found[0], [state_of(task) in _FAILED for task in found[1:3]]
    soon = newest.get("DesiredState") == "running" and is_coming(newest) and newest.get("NodeID")
    return bool(soon) and not error_of(newest) and not (before and all(before))


def _is_resting(service: Json, found: Sequence[Json], down: Collection[str]) -> bool:
    """Whether the last run in a slot ended well, as it is meant to, and nothing stands in the way of the next."""
    newest = found[0]
    if state_of(newest) != "complete":
        waits = state_of(newest) in (*UNASSIGNED, *_STARTING) and not error_of(newest)
        if not waits or newest.get("NodeID") in down or len(found) == 1:
            return False
        newest = found[1]
    return state_of(newest) == "complete" and not has_failed(service, newest)


def _next_run(service: Json, resting: Sequence[Sequence[Json]], now: float) -> str:
    ends = [lifetime.changed_at(next(t for t in found if state_of(t) == "complete")) or now for found in resting]
    left = max(0.0, min(ends) + lifetime.delay_of(service["Spec"]) - now)
    return f"last run ended well, next in {math.ceil(left / 60)} min"


def _ended(service: Json, task: Json, by_id: Mapping[str, Json]) -> str:
    condition = lifetime.condition_of(service["Spec"])
    policy = "max_attempts is used up" if condition == "any" else f"restart_policy {condition} does not start it again"
    return f"exited with 0{_where_and_when(task, by_id)}, and {policy}"


def _stuck(
    service: Json, slots: Mapping[Any, list[Json]], down: set[str], by_id: Mapping[str, Json], now: float
) -> str:
    """Why an update in progress cannot go on; "" when it can. The updater waits for each new task without a limit."""
    if update_of(service) not in ("updating", "rollback_started"):
        return ""
    for found in slots.values():
        # Where the old task has been stopped, the slot is reported as missing instead.
        serving = any(runs(task, down) for task in found)
        for task in found if serving else ():
            if is_coming(task) and task.get("NodeID") in down:
                return f"update is stuck: its new task is on {_hostname(task, by_id)}, which is down"
        newest = found[0]
        if serving and newest.get("DesiredState") not in _STOPPED and state_of(newest) in _STUCK_AFTER:
            late = now - (lifetime.changed_at(newest) or now) > _STUCK_AFTER[state_of(newest)]
            if late or _NO_NODE in error_of(newest):
                return f"update is stuck: {_reason([newest], down, by_id)}"
    return ""


def _rollback(service: Json) -> str:
    """The note on a service that was rolled back; "" for any other."""
    if not is_rolled_back(service):
        return ""
    if update_of(service) == "rollback_started":
        return "is being rolled back"
    when = str(service["UpdateStatus"].get("StartedAt") or "")[:16].replace("T", " ")
    return f"rolled back{f' at {when} UTC' if when else ''}; `plan` shows whether `up` would change it again"


def _paused(service: Json) -> str:
    """Why the service's update is paused; "" when it is not."""
    update = service.get("UpdateStatus") or {}
    if update.get("State") not in ("paused", "rollback_paused"):
        return ""
    return _quoted(str(update.get("Message") or "update paused"))


def _reason(tasks: Sequence[Json], down: set[str], by_id: Mapping[str, Json]) -> str:
    """Why tasks do not run: the newest error among them, else their states."""
    failed = [task for task in tasks if error_of(task)]
    if failed:
        newest = max(failed, key=lambda task: str((task.get("Status") or {}).get("Timestamp") or ""))
        return f"{state_of(newest)}{_where_and_when(newest, by_id)}: {error_of(newest)}"
    lost = sorted({_hostname(task, by_id) for task in tasks if task.get("NodeID") in down})
    states = Counter(state_of(task) for task in tasks if task.get("DesiredState") not in _STOPPED)
    parts = [f"{', '.join(lost)} {'is' if len(lost) == 1 else 'are'} down"] if lost else []
    parts += [f"{count} {state}" for state, count in sorted(states.items()) if state != "running"]
    if states["new"]:
        parts.append("waiting for a network address: a subnet may be full or overlap another")
    return ", ".join(parts) or "no task created yet"


def _where_and_when(task: Json, by_id: Mapping[str, Json]) -> str:
    where = f" on {_hostname(task, by_id)}" if task.get("NodeID") else ""
    when = str((task.get("Status") or {}).get("Timestamp") or "")[:19].replace("T", " ")
    return f"{where} at {when} UTC" if when else where


def error_of(task: Json) -> str:
    """Why a task failed or is pending, quoted and on one line; "" when it gives no reason."""
    status = task.get("Status") or {}
    if status.get("Err"):
        return _quoted(str(status["Err"]))
    return str(status.get("Message") or "no reason given") if state_of(task) in _FAILED else ""


def _quoted(text: str) -> str:
    line = " ".join(printable(redact(text)).split())
    return f'"{line}"' if len(line) <= _QUOTED else f'"{line[:_QUOTED]}…"'


def _hostname(task: Json, by_id: Mapping[str, Json]) -> str:
    return node_names.by_id(by_id.values()).get(task.get("NodeID") or "", "a removed node")


def _is_down(node: Json | None) -> bool:
    return node is None or nodes.state_of(node) == "down"


def _index(version: Json | None) -> int:
    return int((version or {}).get("Index") or 0)  # an index of 0 is left out
