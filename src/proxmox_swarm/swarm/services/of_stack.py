"""List the live services of a Docker stack."""

from __future__ import annotations

from dataclasses import dataclass

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.snapshot import Scope
from proxmox_swarm.swarm.objects.labels import AUTO_UPDATE, STACK
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


@dataclass(frozen=True)
class StackService:
    """A live service of a Docker stack.

    ``auto_update`` is true if its label enables `stacks update --auto`. ``undone_image`` is the image that a rollback
    replaced, or "".
    """

    name: str
    image: str = ""
    is_job: bool = False
    auto_update: bool = False
    undone_image: str = ""


def services_of(swarm: Swarm, stack: str) -> list[StackService]:
    """Return the services of a Docker stack, sorted by name. Raises NoManager, EngineError."""
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    found = []
    for service in retry_until(lambda: Scope.labeled(STACK, stack).services(engine), deadline):
        spec, previous = service.spec, service.previous_spec
        if spec.stack == stack:
            auto = spec.labels.get(AUTO_UPDATE) == "true"
            undone = previous.image if previous and service.update.is_rollback else ""
            found.append(StackService(spec.name, spec.image, spec.is_job, auto, undone))
    return sorted(found, key=lambda service: service.name)
