"""Update a service after a new image was pushed to its tag. A normal deployment keeps the digest that it resolved."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.services import digests, images
from proxmox_swarm.swarm.services.images import ResolvedImage
from proxmox_swarm.swarm.services.one_writer import Report, Writer, quiet
from proxmox_swarm.swarm.services.restart import wait
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


def look_up(swarm: Swarm, image: str, *, auth: str = "") -> ResolvedImage:
    """Resolve an image's tag in the registry, through a manager. Raises EngineError if that fails; NoManager."""
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    return images.resolve(engine, image, auth)


def roll_out(
    swarm: Swarm,
    name: str,
    found: ResolvedImage,
    *,
    timeout: float,
    auth: str = "",
    roll_back: bool = False,
    report: Report = quiet,
) -> ServiceStatus:
    """Update a service to the image according to its update policy, wait for it to converge, and return its status.

    Only the image changes, so ``docker service rollback`` restores the previous image. With ``roll_back``, a failed update
    is rolled back automatically. Raises ServiceNotConverged after ``timeout`` seconds; NoManager, EngineError.
    """
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    service = retry_until(lambda: engine.service(name), deadline)
    earlier = retry_until(lambda: engine.tasks({"service": [service.id]}), deadline)

    def with_new_image(live: Service) -> ServiceSpec | None:
        # An earlier attempt may have succeeded, although its response was lost.
        return None if live.spec.image == found.image else live.spec.with_image(found.image, found.platforms)

    writer = Writer(engine, deadline, report)
    writer.update(service.id, with_new_image, auth=auth)
    deadline = writer.deadline
    status = wait(engine, swarm.id, service, earlier, deadline, roll_back=roll_back)
    digests.remember(engine, retry_until(lambda: engine.service(service.id), deadline).spec, deadline)
    return status
