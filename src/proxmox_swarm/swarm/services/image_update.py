"""Rolls a service's image out again after its tag was pushed anew: a deployment keeps the digest that the tag had."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.services import images
from proxmox_swarm.swarm.services.restart import wait
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


@dataclass(frozen=True)
class Found:
    """What an image's tag stands for now: the image with its digest, and its platforms."""

    image: str
    platforms: Sequence[Json]


def look_up(swarm: Swarm, image: str, *, auth: str = "") -> Found:
    """What the registry has under an image's tag; a manager asks it. Raises EngineError where it says nothing, NoManager."""
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    return Found(*images.resolve(engine, image, auth))


def roll_out(
    swarm: Swarm, name: str, found: Found, *, timeout: float, auth: str = "", roll_back: bool = False
) -> ServiceStatus:
    """Update a service to the image, as its update policy says, and wait until it has converged; its status then.

    Nothing else of it changes, so ``docker service rollback`` goes back to the image before; with ``roll_back`` a failed
    update does so. Raises ServiceNotConverged when it has not converged after ``timeout`` seconds; NoManager, EngineError.
    """
    limit = swarm.deadline(timeout)
    engine = swarm.manager(limit).engine
    service = persist(lambda: engine.look("services", name), limit)
    earlier = persist(lambda: engine.tasks({"service": [service["ID"]]}), limit)

    def once() -> None:
        live = engine.service(service["ID"])
        spec = copy.deepcopy(live["Spec"])
        if images.image_of(spec) == found.image:  # written by an attempt that was not answered
            return
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = found.image
        if found.platforms:
            spec["TaskTemplate"].setdefault("Placement", {})["Platforms"] = [*found.platforms]
        engine.service_update(live["ID"], live["Version"]["Index"], spec, auth=auth)

    persist(once, limit)
    return wait(engine, swarm.id, service, earlier, limit, roll_back=roll_back)
