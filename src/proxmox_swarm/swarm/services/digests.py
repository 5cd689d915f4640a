"""Remember the image digest that each service has run, so that a recreated service gets the same image.

Pulumi's state cannot do this: it forgets a service that is replaced, taken down or removed manually.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.objects import swarm_labels
from proxmox_swarm.swarm.services import images
from proxmox_swarm.swarm.services.images import ResolvedImage

PREFIX = f"{swarm_labels.PREFIX}image."
#: The records by label.
Records = Mapping[str, Json]


def remember(engine: EngineApi, spec: ServiceSpec, deadline: Deadline) -> None:
    """Record the image of a live service that has run. Raises EngineError, NoManager."""
    record = _record(spec)
    swarm_labels.write(engine, {PREFIX + spec.name: json.dumps(record) if record else None}, deadline)


def is_remembered(records: Records, spec: ServiceSpec) -> bool:
    """Return whether :func:`remember` would change nothing."""
    return records.get(PREFIX + spec.name) == _record(spec)


def remember_if_ran(engine: EngineApi, live: Service, deadline: Deadline) -> None:
    """Record a live service's image if one of its tasks runs it, or has ended without an error. Raises SwarmError."""
    tasks = retry_until(lambda: engine.tasks({"service": [live.id]}), deadline)
    ran = (task for task in tasks if task.is_running or task.is_complete)
    if any(task.template.image == live.spec.image for task in ran):
        remember(engine, live.spec, deadline)


def recall(records: Records, spec: ServiceSpec, former_names: Iterable[str] = ()) -> ResolvedImage | None:
    """Return the image that the service last ran for its declared tag, or None."""
    for record in filter(None, (records.get(PREFIX + name) for name in (*former_names, spec.name))):
        if images.is_same_tag(spec.image, record["image"]):
            return ResolvedImage(record["image"], record["platforms"])
    return None


def forget(engine: EngineApi, stack: str, deadline: Deadline) -> None:
    """Delete the records of a Docker stack that is removed permanently. Raises EngineError, NoManager."""
    swarm_labels.write(
        engine, {key: None for key, one in read(engine, deadline).items() if one["stack"] == stack}, deadline
    )


def _record(spec: ServiceSpec) -> Json | None:
    record = {"image": spec.image, "platforms": ResolvedImage.of(spec).platforms, "stack": spec.stack}
    return record if "@" in spec.image else None


def read(engine: EngineApi, deadline: Deadline) -> Records:
    """Return the records of all services. Raises EngineError, NoManager."""
    found = swarm_labels.records(retry_until(engine.swarm_inspect, deadline), PREFIX)
    return {label: json.loads(text) for label, text in found.items()}
