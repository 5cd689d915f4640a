"""Plan and run a rollback that the user requested.

The engine swaps a service's current and previous spec without validating the previous one (swarmkit
manager/controlapi/service.go, UpdateService). A second rollback would therefore restore the bad version, and a rollback to
a spec with a removed secret would stop the service.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, Literal

from proxmox_swarm.common.plural import form
from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.data.home_choice import is_single
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.objects.labels import accepted_tasks, has_external_replicas
from proxmox_swarm.swarm.services import last_deployment, previous_version
from proxmox_swarm.swarm.services.drift import live_fields
from proxmox_swarm.swarm.services.images import is_built
from proxmox_swarm.swarm.services.last_deployment import Change, Record
from proxmox_swarm.swarm.services.one_writer import Writer
from proxmox_swarm.swarm.services.rollout import health, lifetime, rollback
from proxmox_swarm.swarm.services.rollout.converge import REPORT, has_converged
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

#: back: the service will be rolled back.
#: done: the service was already rolled back.
#: new, job: the service has no previous version, or is a job that would run again.
#: overwritten: a restart or scaling has overwritten the previous spec.
#: unusable: the previous spec needs an object that was removed, or a port that another service now uses.
Verdict = Literal["back", "done", "new", "job", "overwritten", "unusable"]


@dataclass(frozen=True)
class Step:
    """The planned rollback of one service. ``details`` lists the changed fields, or what blocks the rollback."""

    change: Change
    verdict: Verdict
    details: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """The service's name."""
        return self.change.name

    @property
    def is_refused(self) -> bool:
        """Whether the service needs a rollback that is not possible."""
        return self.verdict in ("overwritten", "unusable")


@dataclass(frozen=True)
class Plan:
    """The rollback of the last deployment, which began ``at``. ``others`` names the services that it did not change."""

    at: datetime
    steps: tuple[Step, ...]
    others: tuple[str, ...]


@dataclass(frozen=True)
class Result:
    """A service's status after its rollback. ``ok`` is true if the rollback has completed and the tasks are running."""

    status: ServiceStatus
    ok: bool


def plan(swarm: Swarm, names: Sequence[str], records: Mapping[str, Record]) -> Plan:
    """Plan the rollback of the last deployment that changed any of these services. Raises SwarmError."""
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    services = retry_until(partial(previous_version.services, engine), deadline)
    changes = [
        last_deployment.change_of(service, records.get(service.name)) for service in services if service.name in names
    ]
    if not changes:
        raise SwarmError(
            f"rolling back {', '.join(names)}",
            cause=f"the swarm has no such {form(names, 'service')}",
            hint=f"Run `up` to deploy {form(names, 'it', 'them')}.",
        )
    last = last_deployment.newest(changes)
    existing = retry_until(partial(_object_ids, engine), deadline)
    restored = [change.service.previous_spec.image for change in last if change.service.previous_spec]
    existing |= {image for image in filter(is_built, restored) if engine.has_image(image)}
    steps = tuple(_step(change, existing, services) for change in last)
    others = sorted({change.name for change in changes} - {step.name for step in steps})
    return Plan(min(change.begun for change in last), steps, tuple(others))


def run(swarm: Swarm, steps: Sequence[Step], timeout: float, report: Callable[[str], None]) -> Iterator[Result]:
    """Start all rollbacks, then yield each service's result. The swarm completes those that have started.

    Raises SwarmError before any change if a service has changed since the plan was made.
    """
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    live = {service.id: service.spec for service in retry_until(engine.services, deadline)}
    if changed := [s.name for s in steps if live.get(s.change.service.id) != s.change.service.spec]:
        raise SwarmError(
            f"rolling back {', '.join(changed)}",
            cause=f"another command changed the {form(changed, 'service')} after the rollback was planned",
            hint="Nothing was rolled back. Run this command again to see the new plan.",
        )
    writer = Writer(engine, deadline, report)

    def is_rolling(step: Step) -> bool:
        spec = step.change.service.spec
        return shared_data.would_overlap(spec.template, spec) and not is_single(spec)

    # Starting a held service's rollback takes until it has stopped, and nothing is watched meanwhile.
    for step in sorted(steps, key=lambda step: (is_rolling(step), step.change.service.spec.template.stop_grace_period)):
        rollback.start(writer, step.change.service.id)
    waiting, reported = {step.change.service.id for step in steps}, swarm.clock.now()
    while waiting:
        last_round, due = writer.deadline.over, swarm.clock.now() - reported >= REPORT
        for result, ended in _results(writer, waiting):
            if ended or last_round:
                waiting.remove(result.status.service_id)
                yield result
            elif due:
                reported = swarm.clock.now()
                report(f"{result.status.name}: {result.status.progress}: {result.status.reason or 'replacing tasks'}")
        if waiting:
            swarm.clock.sleep(rollback.POLL)


def _results(writer: Writer, ids: set[str]) -> list[tuple[Result, bool]]:
    """Return each service's current result, and whether its rollback has ended."""
    snapshot = retry_until(lambda: Snapshot.read(writer.engine, Scope.of(*ids)), writer.deadline)
    services = [service for service in snapshot.services if service.id in ids]
    if len(services) < len(ids):
        raise SwarmError(
            "rolling back", cause="a service was removed during the rollback", hint="Run `up` to deploy it again."
        )
    if [service for service in services if writer.watch(service)]:
        return _results(writer, ids)
    found = []
    for service in services:
        (status,) = health.compute_statuses([service], snapshot.tasks, snapshot.nodes)
        update = service.update.state
        ok = update == "rollback_completed" and has_converged(status, accepted_tasks(service.spec))
        found.append((Result(status, ok), ok or update not in ("rollback_started", "rollback_completed")))
    return found


def _step(change: Change, existing: set[str], services: Sequence[Service]) -> Step:
    service, record = change.service, change.record
    if service.update.is_rollback:
        return Step(change, "back" if service.spec.is_held else "done")
    if (restored := service.previous_spec) is None:
        return Step(change, "new")
    spec = (lifetime.as_long_running(service) if record and record.kept_running else service).spec
    current, previous = live_fields(service.spec), live_fields(restored)
    runs_once = lifetime.is_one_shot(spec) and not lifetime.is_scheduled(spec) and not has_external_replicas(current)
    if spec.is_job or runs_once:
        return Step(change, "job")
    changed = [name for name in sorted({*current, *previous}) if current.get(name) != previous.get(name)]
    scaled = has_external_replicas(current) or (
        record is not None and record.fields.get("replicas") != current.get("replicas")
    )
    if not changed or (changed == ["replicas"] and scaled):
        return Step(change, "overwritten")
    if obstacles := [*_removed_references(restored, existing), *_taken_ports(restored, services)]:
        return Step(change, "unusable", tuple(obstacles))
    described = (
        _difference(name, current.get(name), previous.get(name), record) for name in changed if name != "platforms"
    )
    return Step(change, "back", tuple(described))


def _difference(name: str, current: Any, previous: Any, record: Record | None) -> str:
    """Describe a changed field. Values are shown only for the image and replicas: other fields may contain secrets."""
    if name in ("image", "replicas") and not (record and name in record.secret):
        return f"{name}: {_shorten_digest(current)} → {_shorten_digest(previous)}"
    if name in ("env", "labels", "mounts", "ports", "secrets", "configs"):
        current, previous = current or {}, previous or {}
        return f"{name}: {', '.join(key for key in sorted({*current, *previous}) if current.get(key) != previous.get(key))}"
    return name


def _shorten_digest(value: object) -> str:
    image, _, digest = str(value).partition("@sha256:")
    return f"{image} ({digest[:12]})" if digest else image


def _object_ids(engine: EngineApi) -> set[str]:
    stored = {one.id for kind in ("secrets", "configs") for one in engine.stored_files(kind)}
    return stored | {network.id for network in engine.networks()}


def _removed_references(spec: ServiceSpec, existing: set[str]) -> Iterator[str]:
    """Describe the secrets, configs and networks of a spec whose ids no longer exist. A recreated object has a new id."""
    for used in spec.template.references:
        if used.id not in existing:
            yield f"{used.kind} {used.name} was removed"
    if is_built(spec.image) and spec.image not in existing:
        yield f"image {spec.image} was removed"
    for network in spec.networks:
        if network not in existing:
            yield f"network {network} was removed"


def _taken_ports(spec: ServiceSpec, services: Sequence[Service]) -> Iterator[str]:
    for port in spec.fixed_ports:
        for other in services:
            if other.name != spec.name and any(map(port.conflicts_with, other.spec.fixed_ports)):
                yield f"port {port.number} is now published by {other.name}"
