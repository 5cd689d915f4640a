"""Keep a service's previous version through a drain, a restore or a hold.

The engine keeps only the spec before the last write, and a drain writes twice (:mod:`extra_task`). The drain therefore
first copies the previous spec to a Docker config, which has the same readers as the spec itself.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.objects.labels import EXTRA_TASK, STOPPED, without_temporary

_PREFIX = "proxmox-swarm.previous."


def save(engine: EngineApi, service: Service) -> None:
    """Copy the previous spec, unless an earlier drain has. A version that was rolled back is not kept."""
    if _is_overwritten(service):
        return
    none_if_missing(partial(engine.remove, "configs", _PREFIX + service.id))
    if service.previous_spec and not service.update.is_rollback:
        data = base64.b64encode(
            json.dumps(service.with_previous_spec(without_temporary(service.previous_spec)).history).encode()
        ).decode()
        engine.make("configs", {"Name": _PREFIX + service.id, "Data": data})


def services(engine: EngineApi) -> list[Service]:
    """Return all services, each with the previous spec and the time of its last change that it would have without drains."""
    return [_restored(engine, service) for service in engine.services()]


def of(engine: EngineApi, service: Service) -> ServiceSpec | None:
    """Return the spec that a rollback must restore, or None if there is none."""
    return _restored(engine, service).previous_spec


def prepare_rollback(engine: EngineApi, service_id: str, deadline: Deadline) -> None:
    """Give the saved version back to the engine. This starts replacing tasks, so the rollback must follow at once."""

    def write(spec: ServiceSpec) -> None:
        if (live := engine.service(service_id)).spec != spec:
            engine.service_update(service_id, live.version, spec.raw)

    service = retry_until(partial(engine.service, service_id), deadline)
    if (saved := of(engine, service)) and saved != service.previous_spec:
        for spec in (saved, without_temporary(service.spec)):
            retry_until(partial(write, spec), deadline)


def remove_outdated(engine: EngineApi, live: Sequence[Service]) -> None:
    """Remove the copies of services that have since been deployed again or removed."""
    needed = {_PREFIX + service.id for service in live if _is_overwritten(service)}
    for config in engine.stored_files("configs", prefix=_PREFIX):
        if config.name not in needed:
            none_if_missing(partial(engine.remove, "configs", config.id))


def _is_overwritten(service: Service) -> bool:
    """Return whether the service's last write was only a temporary change, or its undoing."""
    spec, previous = service.spec, service.previous_spec
    is_hold = (spec.is_held or service.was_held) and not service.update.is_rollback
    if previous is None or not (is_hold or {EXTRA_TASK, STOPPED} & {*spec.labels, *previous.labels}):
        return False
    spec, previous = without_temporary(spec), without_temporary(previous)
    return previous.is_same_version(spec) and previous.labels == spec.labels


def _restored(engine: EngineApi, service: Service) -> Service:
    if not _is_overwritten(service):
        return service
    config = none_if_missing(partial(engine.stored_file, "configs", _PREFIX + service.id))
    return (
        service.with_history(json.loads(base64.b64decode(config.data)))
        if config
        else service.with_previous_spec(service.spec)
    )
