"""Why a service failed to converge: image, node, the engine's message, the task's output, what runs now, and what to do."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Literal

from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.tasks import is_of, state_of, time_of
from proxmox_swarm.swarm.services import images
from proxmox_swarm.swarm.services.placement import BUILT_FOR, wrong_architecture
from proxmox_swarm.swarm.services.rollout import blocked, health
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

#: A task's error when its image could not be pulled: engines before 29 say why only in the log of the node's dockerd.
NO_IMAGE = "No such image"
#: What later ones say instead, which is the registry's or the network's own answer (moby, daemon/containerd).
NOT_PULLED = (
    rf'{NO_IMAGE}|Get "?https?://|manifest|pull access denied|failed to resolve reference|unauthorized|'
    "authentication required|no basic auth credentials|toomanyrequests"
)
#: How many lines of a task's output are quoted.
LINES = 10
_LONGEST = 200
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
        "Fix the cause and run again, or declare the previous version again. To go back to what the same tag was before: "
        "`proxmox-swarm stacks rollback {name}`.",
    ),
    "rolling_back": ("update failed, and its rollback has not finished", f"{_FIX} {_TASKS}"),
    "rollback_paused": ("update failed, and its rollback was paused", _FIX),
    "rolled_back": ("update failed and was rolled back", _FIX),
    "removed": ("it was removed while it was being deployed", "Run again to create it."),
}
#: What to check, by what a task's error contains.
_HINTS = (
    (BUILT_FOR, "Use an image for the nodes' architecture, or place the service on other nodes."),
    (NOT_PULLED, "Check the image's name and tag, and that every node can pull it: registry login, mirror, DNS."),
    ("unhealthy", "Its health check fails: check the service's output, and whether it needs a longer `start_period`."),
    ("no suitable node", "Label a node, relax the constraint, or free up resources."),
    ("has no addresses", "Give the network another subnet."),
    ("no free address", "Give the network a larger subnet: each task, each service and each node takes an address."),
)
#: The node and the path of a bind mount that the node does not have (moby volume/mounts/validate.go).
_NO_PATH = re.compile(r' on (\S+): .*bind source path does not exist: ([^"]+)"')


@dataclass(frozen=True)
class Failure:
    """What went wrong with the deployed version. ``node`` is "" for a task that never had one."""

    image: str = ""
    node: str = ""
    reason: str = ""
    output: str = ""


@dataclass(frozen=True)
class Serving:
    """How many tasks run now, and how many of them belong to an older version than the deployed one."""

    running: int
    old: int


class ServiceNotConverged(SwarmError):
    """A service was deployed, but its tasks do not run as declared. ``serving`` is None if the swarm did not say."""

    def __init__(
        self, action: str, *, cause: str = "", hint: str = "", failure: Failure, serving: Serving | None
    ) -> None:
        self.failure, self.serving = failure, serving
        super().__init__(action, cause=cause, hint=hint)


def find(
    engine: EngineApi,
    service: Json,
    earlier: Collection[str],
    status: ServiceStatus,
    ending: Ending,
    registry_error: str,
) -> Failure:
    """Ask the swarm why the deployment of ``service`` failed. What cannot be read is left out.

    ``earlier`` are the ids of tasks from before the deployment, whose errors do not count. ``registry_error`` is why the
    registry did not answer for its image.
    """
    image = images.image_of(service["Spec"]).partition("@")[0]
    node, reason, output = "", status.reason, ""
    try:
        tasks = engine.tasks({"service": [service["ID"]]})
        new = [task for task in tasks if task["ID"] not in earlier and is_of(task, service["Spec"])]
        exits = ending != "late" and not status.is_job
        failed = [task for task in new if health.error_of(task) or (exits and state_of(task) == "complete")]
        unfinished = [task for task in new if health.is_coming(task)]
        if last := max(failed or unfinished or new, key=time_of, default=None):
            node = node_names.by_id(engine.nodes()).get(last["NodeID"], "") if last.get("NodeID") else ""
            where, output = f"{state_of(last)}{f' on {node}' if node else ''}", _output(engine, last)
            if failed:
                reason = f"{where}: {health.error_of(last) or 'its command exits by itself, with status 0'}"
            elif node:
                reason = f"still {where}"
            if failed and not node and (why := wrong_architecture(service["Spec"], engine.nodes())):
                reason += f"; {why}"
        unallocated = any(state_of(task) == "new" and task.get("DesiredState") != "shutdown" for task in tasks)
        if (blocked.EXHAUSTED in reason or (unallocated and not failed)) and (
            network := blocked.networks_at_fault(engine, service)
        ):
            reason = f"{reason}; {network}" if failed else network
    except OperationError:
        pass
    if registry_error and NO_IMAGE in reason:
        reason += f"; its registry answered: {registry_error}"
    return Failure(image, node, reason, output)


def count_serving(engine: EngineApi, service_id: str, crashing: Collection[object] = ()) -> Serving | None:
    """What runs of a service. New tasks in the ``crashing`` places do not count: they run only for a moment."""
    try:
        down = {node["ID"] for node in engine.nodes() if nodes.state_of(node) == "down"}
        tasks = engine.tasks({"service": [service_id]})
        current = {task["ID"] for task in engine.tasks({"service": [service_id], "_up-to-date": ["true"]})}
        rolled_back = health.update_of(engine.service(service_id)).startswith("rollback")
    except OperationError:
        return None
    running = [task for task in tasks if health.runs(task, down)]
    old = [task for task in running if (task["ID"] in current) == rolled_back]
    new = [task for task in running if task not in old and blocked.place_of(task) not in crashing]
    return Serving(len(old) + len(new), len(old))


def explain(
    name: str, status: ServiceStatus | None, ending: Ending, failure: Failure, serving: Serving | None
) -> ServiceNotConverged:
    """The error for a service whose deployment ended this way."""
    cause, advice = _ENDINGS[ending]
    reason = failure.reason
    progress = progress_of(status, serving) if status and ending in ("late", "blocked", "crashing") else ""
    hint = next((hint for text, hint in _HINTS if re.search(text, reason)), "")
    if missing := _NO_PATH.search(reason):
        node, path = missing.groups()
        hint = (
            f"{node} has no {path}: make it there and on every other node that may run the service, constrain the service to "
            "nodes that have it, or use a named volume."
        )
    if ending == "late" and reason.startswith("still "):
        hint = "It may still converge by itself."
    if failure.image and failure.image not in reason:
        reason = f"{reason} (image {failure.image})".strip()
    now = "" if ending == "removed" or (status and status.is_job) else _state(serving)
    return ServiceNotConverged(
        f"deploying service {name}",
        cause=", ".join(filter(None, (cause, progress))) + (f": {reason}" if reason else "") + failure.output,
        hint=" ".join(filter(None, (now, hint, advice.format(name=name)))),
        failure=failure,
        serving=serving,
    )


def progress_of(status: ServiceStatus, serving: Serving | None) -> str:
    """A service's progress in words. ``status`` counts the deployed version only, but old tasks serve too."""
    if status.is_job or not serving or not serving.old:
        return status.progress
    return f"{status.running} of {status.wanted} updated, {serving.old} old running"


def _state(serving: Serving | None) -> str:
    if serving is None:
        return "Whether the service runs now is unknown: no manager answered."
    if not serving.running:
        return "The service is DOWN now."
    tasks = f"{serving.running} task{'s' if serving.running > 1 else ''}"
    if serving.old == serving.running:
        return f"The previous version is running ({tasks})."
    return f"The service is running with {tasks}" + (
        f", {serving.old} of the previous version." if serving.old else "."
    )


def _output(engine: EngineApi, task: Json) -> str:
    if not task.get("NodeID") or state_of(task) in ("rejected", "pending", "assigned", "preparing"):
        return ""  # no container ran
    try:
        text = engine.task_logs(task["ID"], lines=LINES)
    except OperationError:
        return ""
    lines = [_ESCAPES.sub("", line).rstrip()[:_LONGEST] for line in text.splitlines()[-LINES:]]
    printable = ["".join(c for c in line if c.isprintable() or c == "\t") for line in lines]
    return "".join(f"\n  | {line}" for line in printable if line)
