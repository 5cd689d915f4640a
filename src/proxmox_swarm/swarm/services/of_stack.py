"""The services of a stack, as the swarm has them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.managers import find_manager
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.services.images import image_of
from proxmox_swarm.swarm.services.labels import AUTO_UPDATE, STACK
from proxmox_swarm.swarm.services.rollout.health import mode_of
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


@dataclass(frozen=True)
class StackService:
    """A service. ``auto_update``: its label says that its image is updated without being asked for by name."""

    name: str
    image: str = ""
    is_job: bool = False
    auto_update: bool = False


def services_of(managers: Sequence[Target], cluster_id: str, stack: str, *, access: Access = SSH) -> list[StackService]:
    """The stack's services, sorted by name. Raises NoManager, EngineError."""
    limit = Deadline.after(MANAGER_TIMEOUT, access.clock)
    engine = find_manager(access, managers, cluster_id, limit).engine
    found = []
    for service in persist(engine.services, limit):
        spec, labels = service["Spec"], service["Spec"].get("Labels") or {}
        if labels.get(STACK) == stack:
            auto = labels.get(AUTO_UPDATE) == "true"
            found.append(StackService(spec["Name"], image_of(spec), mode_of(service).endswith("-job"), auto))
    return sorted(found, key=lambda service: service.name)
