"""Run one command as a temporary service. Unlike a container, a service can have secrets and any overlay network."""

from __future__ import annotations

import copy
import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from proxmox_swarm.swarm.data.mounts import MountEntry, entries, is_within
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import LIFETIME, ONE_OFF, ONE_SHOT
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

START_TIMEOUT = 600.0
POLL = 0.3
#: The folder whose scripts the official database images run on empty data.
INIT_SCRIPTS = "/docker-entrypoint-initdb.d"
#: Mounts below these paths are only read, even if they are not declared read-only.
_CONFIGURATION = ("/etc/", "/usr/local/etc/", "/docker-entrypoint", "/run/secrets")


def spec_for(service: ServiceSpec, command: Sequence[str], node_id: str, *, write: bool) -> ServiceSpec:
    """Return a service that runs the command once. It has no ports, aliases or labels, so it gets no requests."""
    template = copy.deepcopy(service.template.raw)
    container = template["ContainerSpec"]
    container.update(Args=list(command), Healthcheck={"Test": ["NONE"]}, Labels={}, TTY=False, OpenStdin=False)
    container.pop("Hostname", None)  # Docker would add this container to that name in its DNS.
    for mount in () if write else container.get("Mounts") or ():
        if MountEntry(mount).source:
            mount["ReadOnly"] = True
    template.update(
        Networks=[{"Target": network} for network in service.networks],
        RestartPolicy={"Condition": "none"},
        LogDriver={"Name": "local"},
        Resources={"Limits": (template.get("Resources") or {}).get("Limits")},
    )
    raw = {
        "Name": f"{service.name[:50]}-run-{secrets.token_hex(4)}",
        "Labels": {ONE_OFF: service.name, LIFETIME: ONE_SHOT},
        "TaskTemplate": template,
        "EndpointSpec": {"Mode": "dnsrr"},
    }
    return ServiceSpec(raw).with_replicas(1).with_constraints([*service.constraints, f"node.id=={node_id}"])


def isolated(
    service: ServiceSpec,
    node_id: str,
    folder: str,
    target: str,
    *,
    env: Sequence[str],
    health_check: bool,
    init_scripts: bool,
) -> ServiceSpec:
    """Return a copy of a server on no network, with a node's folder at ``target``. It can write to no other data."""
    spec = spec_for(service, (), node_id, write=False).with_constraints([f"node.id=={node_id}"])
    template, original = spec.template.raw, service.template.raw["ContainerSpec"]

    def is_shown(path: str) -> bool:
        return init_scripts or not is_within(path, INIT_SCRIPTS)

    kept = [
        {**entry.raw, "ReadOnly": bool(entry.source)}
        for entry in entries(service.template)
        if entry.target != target and (entry.read_only or not entry.source or entry.target.startswith(_CONFIGURATION))
        if is_shown(entry.target)
    ]
    cover = [] if init_scripts else [{"Type": "tmpfs", "Target": INIT_SCRIPTS}]  # over the image's own scripts
    files = {
        key: [one for one in original[key] if is_shown((one.get("File") or {}).get("Name", ""))]
        for key in ("Configs", "Secrets")
        if original.get(key)
    }
    template["Networks"] = []
    template["ContainerSpec"] = {
        **original,
        **files,
        **({} if health_check else {"Healthcheck": {"Test": ["NONE"]}}),
        "Env": list(env),
        "Labels": {},
        "Mounts": [*kept, *cover, {"Type": "bind", "Source": folder, "Target": target}],
    }
    return spec


@contextmanager
def started(swarm: Swarm, spec: ServiceSpec, timeout: float) -> Iterator[Task | None]:
    """Create the service for the duration of the block. Yield its task once it runs or has failed, or None if it is late."""
    try:
        swarm.manager(swarm.deadline(MANAGER_TIMEOUT)).engine.make("services", spec.raw)
        yield _wait(swarm, spec, lambda one: one.is_running or one.has_ended or bool(one.error), timeout)
    finally:
        deploy.remove(swarm, spec.name)


def run(swarm: Swarm, spec: ServiceSpec, follow: Callable[[str], None]) -> int:
    """Run the service, remove it, and return its exit status. ``follow`` prints a container's output until it ends."""
    with started(swarm, spec, START_TIMEOUT) as task:
        if task and task.container_id:
            follow(task.container_id)
            task = _wait(swarm, spec, lambda one: one.has_ended or not one.is_wanted, float("inf"))
            if task and (task.is_complete or (task.has_failed and "non-zero exit" in task.error)):
                return task.exit_code
        hint = "Check the command, and the node with `proxmox-swarm status`."
        raise failure(f"running a command of {spec.labels[ONE_OFF]}", task, hint)


def failure(action: str, task: Task | None, hint: str) -> SwarmError:
    """Return the error for a task that did not run."""
    cause = (health.error_of(task) or "the swarm stopped its task") if task else "its task did not start in time"
    return SwarmError(action, cause=cause, hint=hint)


def _wait(swarm: Swarm, spec: ServiceSpec, condition: Callable[[Task], bool], seconds: float) -> Task | None:
    engine = swarm.manager(swarm.deadline(MANAGER_TIMEOUT)).engine

    def look() -> Task | None:
        tasks = retry_until(lambda: engine.tasks({"service": [spec.name]}), swarm.deadline(MANAGER_TIMEOUT))
        return next(filter(condition, tasks), None)

    return swarm.deadline(seconds).poll(look, POLL)
