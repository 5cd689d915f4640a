"""Update a service after a new image was pushed to its tag. A normal deployment keeps the digest that it resolved."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.services import digests, images
from proxmox_swarm.swarm.services.restart import wait
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


@dataclass(frozen=True)
class ResolvedImage:
    """The image that a tag currently points to, with its digest and its platforms."""

    image: str
    platforms: Sequence[Json]


def look_up(swarm: Swarm, image: str, *, auth: str = "") -> ResolvedImage:
    """Resolve an image's tag in the registry, through a manager. Raises EngineError if that fails; NoManager."""
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    return ResolvedImage(*images.resolve(engine, image, auth))


def roll_out(
    swarm: Swarm, name: str, found: ResolvedImage, *, timeout: float, auth: str = "", roll_back: bool = False
) -> ServiceStatus:
    """Update a service to the image according to its update policy, wait for it to converge, and return its status.

    Only the image changes, so ``docker service rollback`` restores the previous image. With ``roll_back``, a failed update
    is rolled back automatically. Raises ServiceNotConverged after ``timeout`` seconds; NoManager, EngineError.
    """
    limit = swarm.deadline(timeout)
    engine = swarm.manager(limit).engine
    service = retry_until(lambda: engine.look("services", name), limit)
    earlier = retry_until(lambda: engine.tasks({"service": [service["ID"]]}), limit)

    def attempt() -> None:
        live = engine.service(service["ID"])
        spec = copy.deepcopy(live["Spec"])
        if images.image_of(spec) == found.image:  # An earlier attempt succeeded, but its response was lost.
            return
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = found.image
        if found.platforms:
            spec["TaskTemplate"].setdefault("Placement", {})["Platforms"] = [*found.platforms]
        engine.service_update(live["ID"], live["Version"]["Index"], spec, auth=auth)

    retry_until(attempt, limit)
    status = wait(engine, swarm.id, service, earlier, limit, roll_back=roll_back)
    digests.remember(engine, retry_until(lambda: engine.service(service["ID"]), limit)["Spec"], limit)
    return status
