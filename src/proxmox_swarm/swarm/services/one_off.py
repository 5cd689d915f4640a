"""Run one command as a temporary service. Unlike a container, a service can have secrets and any overlay network."""

from __future__ import annotations

import copy
import secrets
from collections.abc import Callable, Sequence

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.mounts import MountEntry
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.labels import LIFETIME, ONE_OFF, ONE_SHOT
from proxmox_swarm.swarm.services.rollout import health
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

START_TIMEOUT = 600.0
POLL = 0.3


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


def run(swarm: Swarm, spec: ServiceSpec, follow: Callable[[str], None]) -> int:
    """Run the service, remove it, and return its exit status. ``follow`` prints a container's output until it ends."""
    engine = swarm.manager(swarm.deadline(MANAGER_TIMEOUT)).engine

    def wait_for(condition: Callable[[Task], bool], seconds: float) -> Task | None:
        def look() -> Task | None:
            tasks = retry_until(lambda: engine.tasks({"service": [spec.name]}), swarm.deadline(MANAGER_TIMEOUT))
            return next(filter(condition, tasks), None)

        return swarm.deadline(seconds).poll(look, POLL)

    try:
        engine.make("services", spec.raw)
        task = wait_for(lambda one: one.is_running or one.has_ended or bool(one.error), START_TIMEOUT)
        if task and task.container_id:
            follow(task.container_id)
            task = wait_for(lambda one: one.has_ended or not one.is_wanted, float("inf"))
            if task and (task.is_complete or (task.has_failed and "non-zero exit" in task.error)):
                return task.exit_code
        raise SwarmError(
            f"running a command of {spec.labels[ONE_OFF]}",
            cause=(health.error_of(task) or "the swarm stopped its task") if task else "its task did not start in time",
            hint="Check the command, and the node with `proxmox-swarm status`.",
        )
    finally:
        deploy.remove(swarm, spec.name)
