"""Explain why a service failed to converge: image, node, engine message, task output, current state and next step."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Literal

from proxmox_swarm.common.plural import counted
from proxmox_swarm.common.steps import OUTPUT
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import NO_IMAGE, NOT_PULLED, Task
from proxmox_swarm.swarm.objects.placement import BUILT_FOR, wrong_architecture
from proxmox_swarm.swarm.services.images import is_built
from proxmox_swarm.swarm.services.rollout import blocked, data_health, health
from proxmox_swarm.swarm.services.rollout.data_problem import DataProblem
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

#: The number of lines of a task's output that an error quotes.
LINES = 10
#: The same for a job. A failed migration is halted, which removes its task and its log.
JOB_LINES = 100
_MAX_LINE_LENGTH = 200
_ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")

Ending = Literal["late", "blocked", "crashing", "paused", "rolling_back", "rollback_paused", "rolled_back", "removed"]

_FIX = "Fix the cause and run again."
_TASKS = "`docker service ps --no-trunc {name}` on a manager shows its tasks."
#: Cause and hint for each ending.
_ENDINGS: dict[Ending, tuple[str, str]] = {
    "late": ("failed to converge in time", _TASKS),
    "blocked": ("cannot converge", _FIX),
    "crashing": ("", _FIX),
    "paused": (
        "update paused",
        "Fix the cause and run again, or declare the previous version again. To restore the image that the same tag had "
        "before, run `proxmox-swarm stacks rollback {name}`.",
    ),
    "rolling_back": ("update failed, and its rollback has not finished", f"{_FIX} {_TASKS}"),
    "rollback_paused": ("update failed, and its rollback was paused", _FIX),
    "rolled_back": ("update failed and was rolled back", _FIX),
    "removed": ("the service was removed during the deployment", "Run again to create it."),
}
#: A hint for each pattern that a task's error may contain.
_HINTS = (
    (BUILT_FOR, "Use an image for the nodes' architecture, or place the service on other nodes."),
    (
        "toomanyrequests|429 Too Many",
        "The registry limits pulls: log in with `registries`, or add the stack `mirror`.",
    ),
    (NOT_PULLED, "Check the image's name and tag, and that every node can pull it: registry login, mirror, DNS."),
    ("unhealthy", "The health check fails: check the service's output, and whether it needs a longer `start_period`."),
    ("no suitable node", "Label a node, relax the constraint, or free up resources."),
    ("has no addresses", "Give the network another subnet."),
    ("no free address", "Give the network a larger subnet: each task, each service and each node needs an address."),
)
_NOT_COPIED = (
    "The image was built in the swarm, and that node has no copy of it. Check that the node responds and has free disk "
    "space. `proxmox-swarm up` then copies the image."
)
#: The node and the path of a bind mount that the node does not have (moby volume/mounts/validate.go).
_NO_PATH = re.compile(r' on (\S+): .*bind source path does not exist: ([^"]+)"')


@dataclass(frozen=True)
class Failure:
    """The details of a failed deployment. ``node`` is "" if the task was never assigned to a node."""

    image: str = ""
    node: str = ""
    reason: str = ""
    output: str = ""
    data: DataProblem | None = None


@dataclass(frozen=True)
class Serving:
    """The number of running tasks, and how many of them belong to a version older than the deployed one."""

    running: int
    old: int


class ServiceNotConverged(SwarmError):
    """A service was deployed, but its tasks do not run as declared. ``serving`` is None if no manager responded."""

    def __init__(
        self, action: str, *, cause: str = "", hint: str = "", failure: Failure, serving: Serving | None
    ) -> None:
        self.failure, self.serving = failure, serving
        super().__init__(action, cause=cause, hint=hint)


def find(
    engine: EngineApi,
    service: Service,
    earlier: Collection[str],
    status: ServiceStatus,
    ending: Ending,
    registry_error: str,
) -> Failure:
    """Query the swarm for why the deployment of ``service`` failed. Details that cannot be read are omitted.

    ``earlier`` are the ids of tasks from before the deployment, whose errors are ignored. ``registry_error`` is the error
    from resolving the image's tag, if any.
    """
    image = service.spec.image.partition("@")[0]
    if waits := awaited_home(engine, service, status):
        return Failure(reason=str(waits), data=waits)
    node, reason, output = "", status.reason, ""
    try:
        tasks = engine.tasks({"service": [service.id]})
        new = [task for task in tasks if task.id not in earlier and task.matches(service.spec)]
        exits = ending != "late" and not status.is_job
        failed = [task for task in new if health.error_of(task) or (exits and task.is_complete)]
        unfinished = [task for task in new if task.is_starting]
        if last := max(failed or unfinished or new, key=lambda task: task.changed_at, default=None):
            node = node_names.by_id(engine.nodes()).get(last.node_id, "") if last.node_id else ""
            where = f"{last.state}{f' on {node}' if node else ''}"
            output = _output(engine, last, JOB_LINES if status.is_job else LINES)
            if failed:
                reason = f"{where}: {health.error_of(last) or 'its command exited with status 0'}"
            elif node:
                reason = f"still {where}"
            if failed and not node and (mismatch := wrong_architecture(service.spec, engine.nodes())):
                reason += f"; {mismatch}"
        unallocated = any(task.state == "new" and task.desired_state != "shutdown" for task in tasks)
        if (blocked.EXHAUSTED in reason or (unallocated and not failed)) and (
            network := blocked.networks_at_fault(engine, service)
        ):
            reason = f"{reason}; {network}" if failed else network
    except OperationError:
        pass
    if status.is_job and ending == "crashing" and service.spec.template.restart.starts is None:
        reason += "; the swarm keeps retrying it, because its restart_policy has no max_attempts"
    if registry_error and NO_IMAGE in reason:
        reason += f"; the registry responded: {registry_error}"
    return Failure(image, node, reason, output)


def awaited_home(engine: EngineApi, service: Service, status: ServiceStatus) -> DataProblem | None:
    """Return why the service waits for the home of its data, or None if it does not or no manager responds."""
    if status.running or not homes.is_constrained(service.spec):
        return None
    try:
        known, by_name = homes.of_swarm(engine.swarm_inspect()), nodes.by_name(engine.nodes())
    except OperationError:
        return None
    return data_health.waiting(service.spec, known, by_name)


def count_serving(engine: EngineApi, service_id: str, crashing: Collection[object] = ()) -> Serving | None:
    """Count a service's running tasks, or return None if no manager responds.

    New tasks in the ``crashing`` slots or nodes are not counted, because they run only briefly.
    """
    try:
        down = {node.id for node in engine.nodes() if node.is_down}
        tasks = engine.tasks({"service": [service_id]})
        current = {task.id for task in engine.tasks({"service": [service_id], "_up-to-date": ["true"]})}
        rolled_back = engine.service(service_id).update.is_rollback
    except OperationError:
        return None
    running = [task for task in tasks if task.is_serving(down)]
    old = [task for task in running if (task.id in current) == rolled_back]
    new = [task for task in running if task not in old and task.place not in crashing]
    return Serving(len(old) + len(new), len(old))


def explain(
    name: str, status: ServiceStatus | None, ending: Ending, failure: Failure, serving: Serving | None
) -> ServiceNotConverged:
    """Return the error for a deployment that ended with ``ending``."""
    cause, advice = _ENDINGS[ending]
    reason = failure.reason
    progress = progress_of(status, serving) if status and ending in ("late", "blocked", "crashing") else ""
    hint = next((hint for text, hint in _HINTS if re.search(text, reason)), "")
    if is_built(failure.image) and re.search(NOT_PULLED, reason):
        hint = _NOT_COPIED
    if missing := _NO_PATH.search(reason):
        node, path = missing.groups()
        hint = (
            f"{path} does not exist on {node}. Create it on every node that may run the service, constrain the service to "
            "nodes that have the path, or use a named volume."
        )
    if ending == "late" and reason.startswith("still "):
        hint = "The service may still converge."
    if failure.data:
        choices = (f"`proxmox-swarm {remedy.arguments}` {remedy.effect}." for remedy in failure.data.remedies)
        hint, advice = " Or ".join(choices), ""
    if failure.image and failure.image not in reason:
        reason = f"{reason} (image {failure.image})".strip()
    serving_text = "" if ending == "removed" or (status and status.is_job) else _describe_serving(serving)
    return ServiceNotConverged(
        f"deploying service {name}",
        cause=", ".join(filter(None, (cause, progress))) + (f": {reason}" if reason else "") + failure.output,
        hint=" ".join(filter(None, (serving_text, hint, advice.format(name=name)))),
        failure=failure,
        serving=serving,
    )


def progress_of(status: ServiceStatus, serving: Serving | None) -> str:
    """Describe a service's progress. ``status`` counts only the deployed version, so old running tasks are added."""
    if status.is_job or not serving or not serving.old:
        return status.progress
    return f"{status.running} of {status.wanted} updated, {serving.old} old running"


def _describe_serving(serving: Serving | None) -> str:
    if serving is None:
        return "The current state of the service is unknown: no manager responded."
    if not serving.running:
        return "The service is DOWN now."
    tasks = counted(serving.running, "task")
    if serving.old == serving.running:
        return f"The previous version is running ({tasks})."
    return f"The service is running with {tasks}" + (
        f", {serving.old} of the previous version." if serving.old else "."
    )


def _output(engine: EngineApi, task: Task, count: int) -> str:
    if not task.node_id or task.state in ("rejected", "pending", "assigned", "preparing"):
        return ""  # no container ran
    try:
        text = engine.task_logs(task.id, lines=count)
    except OperationError:
        return ""
    lines = [_ESCAPES.sub("", line).rstrip()[:_MAX_LINE_LENGTH] for line in text.splitlines()[-count:]]
    shown = [printable(line, keep="\t", replacement="") for line in lines]
    return "".join(f"\n  {OUTPUT}{line}" for line in shown if line)
