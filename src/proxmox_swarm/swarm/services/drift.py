"""Compare a live service with its declaration, field by field. A refresh reports the differences as drift."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.swarm.data.homes import Home, with_constraints
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.objects.labels import has_external_replicas
from proxmox_swarm.swarm.services import homing
from proxmox_swarm.swarm.services.images import is_same_tag
from proxmox_swarm.swarm.services.rollout.converge import has_converged, missed_run, status_of
from proxmox_swarm.swarm.services.rollout.failure import count_serving, progress_of
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.lifetime import as_long_running
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT, watch_of
from proxmox_swarm.swarm.services.service_spec import fields_of

Fields = Mapping[str, Any]
#: The fields that the engine stores with a different value than declared, such as an image with its digest. Each entry
#: has ``declared`` and ``live``, either of which may be missing. It is part of the service's Pulumi state.
Written = dict[str, dict[str, Any]]

#: Seconds that a refresh waits for a service to converge.
SETTLE_TIMEOUT = 5.0


@dataclass(frozen=True)
class Observed:
    """The observed state of a service.

    ``fields`` is None if the service does not exist. ``trouble`` explains why it has not converged. ``warning`` describes
    a problem that another deployment would not fix. ``homes`` are the homes that hold the service.
    """

    fields: dict[str, Any] | None
    trouble: str = ""
    warning: str = ""
    homes: tuple[Home, ...] = ()


def observe(
    swarm: Swarm,
    fields: Fields,
    written: Written,
    *,
    accept: int | None = None,
    long_running: bool = False,
    previous: Written | None = None,
    awaited: bool = False,
) -> Observed | None:
    """Compare a service with its last deployment. Return None if no manager responds.

    In the result, an unchanged field has its declared value and a changed field has its live value. A field that was
    rolled back has its previously declared value, if ``previous`` contains it. ``fields`` and ``written`` come from the
    last deployment, and ``long_running`` is true if the tasks kept running after that deployment. An ``awaited`` job
    has trouble until it ends, or the services that wait for it would be deployed at once.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    try:
        engine = swarm.manager(deadline).engine
        service, status, warning = retry_until(
            lambda: _read_settled(swarm, engine, fields["name"], accept, long_running), deadline
        )
        if service is None or status is None:
            return Observed(None)
        live = live_fields(service.spec)
        found = {field: _reported_value(field, fields, written, previous or {}, live) for field in {*fields, *live}}
        if found.get("networks") != fields.get("networks"):
            found["networks"] = retry_until(lambda: networks_by_name(engine, found["networks"]), deadline)
        held = tuple(homing.in_force(engine, service.spec, deadline))
        tasks = engine.tasks({"service": [service.id]}) if awaited and status.is_job else []
    except OperationError:
        return None
    is_unfinished = status.completed < status.wanted and any(task.is_wanted and not task.has_ended for task in tasks)
    trouble = f"{status.progress}: it is still running" if is_unfinished else ""
    if not warning and not has_converged(status, accept):
        trouble = f"{progress_of(status, count_serving(engine, service.id))}: {status.reason}"
    return Observed({field: value for field, value in found.items() if value is not None}, trouble, warning, held)


def live_fields(spec: ServiceSpec) -> dict[str, Any]:
    """Return the fields of a live spec without what is never declared: the restart counter, the homes and a hold."""
    fields = fields_of(with_constraints(spec.released()).raw)
    fields.pop("force_update", None)
    return fields


def networks_by_name(engine: EngineApi, networks: Fields | None) -> dict[str, Any]:
    """Return a live service's networks keyed by name instead of by id."""
    names = {network.id: network.name for network in engine.networks()} if networks else {}
    return {names.get(target, target): rest for target, rest in (networks or {}).items()}


def differences(declared: Fields, live: Fields) -> Written:
    """Return the fields that the engine changed when it stored the spec, such as digests, network ids and defaults."""
    return {
        field: {key: side[field] for key, side in (("declared", declared), ("live", live)) if field in side}
        for field in {*declared, *live}
        if declared.get(field) != live.get(field)
    }


def of_previous_spec(service: Service, recorded: Sequence[Written]) -> Written:
    """Return the entries recorded by earlier deployments that match the spec that a rollback would restore."""
    fields = live_fields(service.previous_spec) if service.previous_spec else {}
    return {
        field: change
        for written in recorded
        for field, change in written.items()
        if fields and _describes(field, change, fields)
    }


def _describes(field: str, change: Mapping[str, Any], live: Fields) -> bool:
    if field == "image" and is_same_tag(str(change.get("declared") or ""), str(live.get(field) or "")):
        return True
    return bool(live.get(field) == change.get("live"))


def _reported_value(field: str, fields: Fields, written: Written, previous: Written, live: Fields) -> Any:
    """Return the value that a refresh reports for a field, or None if the field is not set."""
    change = written.get(field)
    declared = fields.get(field) if change is None else change.get("declared")
    as_written = change is not None and live.get(field) == change.get("live")
    if as_written or _is_drift_ignored(field, declared, fields, live):
        return declared
    if field in previous and _describes(field, previous[field], live):
        return previous[field].get("declared")
    if field == "image" and "@" not in str(declared):
        # Report the tag without the digest, so that reverting the Compose file after a rollback shows no change.
        tag = str(live.get(field) or "").partition("@")[0]
        return tag if ":" in tag.rpartition("/")[2] else live.get(field)
    return live.get(field)


def _is_drift_ignored(field: str, declared: Any, fields: Fields, live: Fields) -> bool:
    """Return whether a field may differ from its declaration without counting as drift.

    Image updates and rollbacks move a service to another digest of the same tag, and change its platforms with it.
    """
    if field == "image":
        return is_same_tag(str(declared or ""), str(live.get(field) or ""))
    if field == "platforms":
        return declared is None
    return field == "replicas" and has_external_replicas(fields)


def _read_settled(
    swarm: Swarm, engine: EngineApi, name: str, accept: int | None, long_running: bool
) -> tuple[Service | None, ServiceStatus | None, str]:
    """Return the service, its status and any warning, after waiting up to ``SETTLE_TIMEOUT`` for it to converge."""
    deadline = swarm.deadline(SETTLE_TIMEOUT)
    while True:
        snapshot = watch_of(swarm.id).around(engine, name, swarm.clock.now() - swarm.max_age, swarm.clock)
        service = snapshot.named(name)
        if service is None:
            return None, None, ""
        judged = as_long_running(service) if long_running else service
        status = status_of(snapshot, judged)
        warning = missed_run(snapshot, judged, status)
        if warning or has_converged(status, accept) or deadline.over:
            return service, status, warning
        swarm.clock.sleep(0.5)
