"""Decide which jobs are affected when data is replaced. Nothing is changed.

A job's completion is a fact about data. If the new data lacks the job's work, a migration runs again. Any other job may be
an import that would overwrite the new data, so it is only shown.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects import labels
from proxmox_swarm.swarm.services import running_jobs
from proxmox_swarm.swarm.services.rollout import health, lifetime
from proxmox_swarm.swarm.services.service_spec import fields_of
from proxmox_swarm.swarm.transfer.move import users
from proxmox_swarm.swarm.transfer.move.request import Request

#: The times for data that has the work of no job, and for data that is only copied.
EMPTY, CURRENT = -math.inf, math.inf


@dataclass
class Jobs:
    """The jobs that run again, in order, and those that are only shown. ``stacks`` are those that need the data."""

    run: list[Service] = field(default_factory=list)
    shown: list[Service] = field(default_factory=list)
    stacks: set[str] = field(default_factory=set)


def choose(
    snapshot: Snapshot, request: Request, times: Mapping[str, float], spared: Collection[str] = (), *, run: bool = True
) -> Jobs:
    """Return the jobs whose work the new data lacks. ``times`` has the time of that data by key.

    The jobs of the ``spared`` Docker stacks are left out. Without ``run``, all jobs are only shown.
    """
    oldest: dict[str, float] = {}
    for key, time in times.items():
        for name in _dependents(snapshot, request, key):
            oldest[name] = min(time, oldest.get(name, time))
    # The job `restore` of the Docker stack `backup` overwrites the volume that it mounts.
    spared = {*spared, *(one.spec.stack for one in snapshot.services if labels.BACKUP_AGENT in one.spec.labels)}
    found = Jobs()
    # A job waits for more services than any job that it waits for.
    for service in sorted(snapshot.services, key=lambda one: (len(awaited_by(request, one.name)), one.name)):
        if service.name not in oldest or service.spec.stack in spared or labels.ONE_OFF in service.spec.labels:
            continue
        found.stacks |= {service.spec.stack} - {""}
        action = _action(snapshot, request, service, oldest[service.name])
        if action == "run" and run:
            found.run.append(service)
        elif action and labels.DUE not in service.spec.labels:
            found.shown.append(service)
    return found


def times_of_move(request: Request, group: Sequence[Home]) -> dict[str, float]:
    """Return the ``times`` for a move. The age of an existing copy is unknown, and a copy keeps the work of all jobs."""
    if request.mode == "copy":
        return {}
    return {home.key: CURRENT if home.node == request.to else EMPTY for home in group}


def _action(snapshot: Snapshot, request: Request, job: Service, time: float) -> Literal["run", "show", None]:
    if labels.DUE in job.spec.labels:  # An earlier command has not finished.
        return "run"
    declared, completed = job.spec.labels.get(labels.AFTER_RESTORE), completed_at(snapshot, job)
    if declared == labels.SKIP or completed is None or completed < time:
        return None
    is_migration = any(job.name in awaited for awaited in request.after.values())
    return "run" if job.spec.is_job and (is_migration or declared == labels.RUN) else "show"


def completed_at(snapshot: Snapshot, service: Service) -> float | None:
    """Return when a job or a one-shot did its work, or None if it has not, or if the service is neither."""
    spec, tasks = service.spec, snapshot.tasks_of(service)
    (status,) = health.compute_statuses([service], tasks, snapshot.nodes)
    repeats = lifetime.is_scheduled(spec) or spec.labels.get(labels.REPLICAS) == labels.EXTERNAL
    if not status.healthy or status.running or not (spec.is_job or (lifetime.is_one_shot(spec) and not repeats)):
        return None
    if spec.is_job and status.wanted and not tasks:  # The swarm deletes the tasks of a node that is removed.
        return datetime.fromisoformat(service.updated_at).timestamp()
    return max((lifetime.changed_at(task) or math.inf for task in tasks if task.is_complete), default=None)


def awaited_by(request: Request, name: str) -> set[str]:
    """Return the services that a service waits for, directly or not."""
    found = list(request.after.get(name, ()))
    for one in found:  # The list grows while it is read.
        found += [other for other in request.after.get(one, ()) if other not in found]
    return set(found)


def require_idle(snapshot: Snapshot, request: Request, keys: Collection[str], spared: Collection[str] = ()) -> None:
    """Raise SwarmError if a job or a command of `run` is working with the data. Stopping it might leave half its work."""
    for key in keys:
        mounting = [one for one in snapshot.services if _mounts(one.spec, key)]
        # A job cannot use a database that is down, and may be waiting for this restore.
        is_served = any(snapshot.serving(one) for one in mounting)
        using = _dependents(snapshot, request, key) if is_served else {one.name for one in mounting}
        for job in snapshot.services:
            own = job.spec.labels
            if labels.ONE_OFF in own:
                is_busy = own[labels.ONE_OFF] in using and labels.LOADS_DUMP not in own and bool(snapshot.serving(job))
            else:
                is_busy = job.name in using and job.spec.stack not in spared and is_running(snapshot, job)
            if is_busy:
                raise request.error(
                    f"the job {job.name} is running, and may be using {mounts.describe(key)}",
                    f"Wait for it, and run this again. If it hangs, run `docker service rm {job.name}` on a manager.",
                )


def is_running(snapshot: Snapshot, job: Service) -> bool:
    """Return whether the service is a job with a task that has started."""
    return bool(running_jobs.find(snapshot, lambda t: t.service_id == job.id))


def _mounts(spec: ServiceSpec, key: str) -> bool:
    return any(users.uses(mount, [Home(key, "")]) for mount in mounts.of_service(spec))


def _dependents(snapshot: Snapshot, request: Request, key: str) -> set[str]:
    """Return the services that mount the data, and those that wait for or reach one of them, directly or not."""
    specs = [one.spec for one in snapshot.services if labels.ONE_OFF not in one.spec.labels]
    found = [spec for spec in specs if _mounts(spec, key)]
    names = {spec.name for spec in found}
    for server in found:  # The list grows while it is read.
        for spec in (spec for spec in specs if spec.name not in names):
            if server.name in request.after.get(spec.name, ()) or _reaches(spec, server, specs):
                found.append(spec)
                names.add(spec.name)
    return names


def _reaches(client: ServiceSpec, server: ServiceSpec, specs: Collection[ServiceSpec]) -> bool:
    """Return whether a service may connect to another. Many Docker stacks share the network of a proxy."""
    if server.is_job or {*client.networks}.isdisjoint(server.networks):
        return False
    if client.stack and client.stack == server.stack:
        return True
    fields = fields_of(client.raw)
    texts = [*client.template.env, *fields.get("entrypoint", ()), *fields.get("command", ())]
    if not (named := _names(server) & {*re.findall(r"[\w-]+", " ".join(texts))}):
        return False
    # In a staging copy, `db` means the copy's own service.
    return bool(named.difference(*(_names(one) for one in specs if one.stack == client.stack and one is not server)))


def _names(spec: ServiceSpec) -> set[str]:
    attachments = fields_of(spec.raw).get("networks", {}).values()
    return {spec.name, *(alias for one in attachments for alias in one.get("aliases", ()))}
