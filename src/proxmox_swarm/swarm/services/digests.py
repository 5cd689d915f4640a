"""Remember the image digest that each service has run, so that a recreated service gets the same image.

Pulumi's state cannot do this: it forgets a service that is replaced, taken down or removed manually.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import state_of
from proxmox_swarm.swarm.objects import swarm_labels
from proxmox_swarm.swarm.services import images
from proxmox_swarm.swarm.services.labels import STACK
from proxmox_swarm.swarm.services.placement import placement_of

PREFIX = f"{swarm_labels.PREFIX}image."


def remember(engine: EngineApi, spec: Json, limit: Deadline) -> None:
    """Record the image of a live service that has run. Raises EngineError, NoManager."""
    record = {
        "image": images.image_of(spec),
        "platforms": placement_of(spec).get("Platforms") or [],
        "stack": (spec.get("Labels") or {}).get(STACK, ""),
    }
    swarm_labels.write(engine, {PREFIX + spec["Name"]: json.dumps(record) if "@" in record["image"] else None}, limit)


def remember_if_ran(engine: EngineApi, live: Json, limit: Deadline) -> None:
    """Record a live service's image if one of its tasks runs it, or has ended without an error. Raises SwarmError."""
    tasks = retry_until(lambda: engine.tasks({"service": [live["ID"]]}), limit)
    ran = (task for task in tasks if state_of(task) in ("running", "complete"))
    if any(images.image_of({"TaskTemplate": task["Spec"]}) == images.image_of(live["Spec"]) for task in ran):
        remember(engine, live["Spec"], limit)


def recall(engine: EngineApi, spec: Json, limit: Deadline, former_names: Iterable[str] = ()) -> Json | None:
    """Return a spec with the digest that the service last ran for its declared tag, or None. Raises SwarmError."""
    records = _read(engine, limit)
    for record in filter(None, (records.get(PREFIX + name) for name in (*former_names, spec["Name"]))):
        if images.is_same_tag(images.image_of(spec), record["image"]):
            template = {"ContainerSpec": {"Image": record["image"]}, "Placement": {"Platforms": record["platforms"]}}
            return {"TaskTemplate": template}
    return None


def forget(engine: EngineApi, stack: str, limit: Deadline) -> None:
    """Delete the records of a Docker stack that is removed permanently. Raises EngineError, NoManager."""
    swarm_labels.write(engine, {key: None for key, one in _read(engine, limit).items() if one["stack"] == stack}, limit)


def _read(engine: EngineApi, limit: Deadline) -> dict[str, Json]:
    found = swarm_labels.records(retry_until(engine.swarm_inspect, limit)["Spec"], PREFIX)
    return {label: json.loads(text) for label, text in found.items()}
