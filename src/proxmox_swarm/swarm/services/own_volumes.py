"""Remove the volumes of a Docker stack after its services have been removed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, volume_names, volumes
from proxmox_swarm.swarm.engine.errors import HostError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


def remove(swarm: Swarm, owned: Mapping[str, str], kept: Iterable[str], hosts: Sequence[Target]) -> list[Target]:
    """Remove the ``owned`` volumes (see :func:`volume_names.owned_by`) from these hosts, with their data and homes.

    Volumes in ``kept`` and volumes that any service mounts are not removed. Return the hosts that did not respond.
    Raises SwarmError if a container keeps using a volume; NoManager, EngineError.
    """
    if not owned:
        return []
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    manager = swarm.manager(deadline).engine
    services = retry_until(manager.services, deadline)
    kept = {*kept, *(name for service in services for name in volume_names.mounted_by(service.spec))}

    def clear(host: Target) -> bool:
        try:
            engine = swarm.access.engine(host)
            existing = engine.volumes()
            hostname = engine.info().hostname if any(map(volume_names.is_template, owned)) else host.node
        except HostError:
            return False
        names = [
            volume.name
            for volume in existing
            if any(volume_names.is_created_from(name, owner, volume, hostname) for name, owner in owned.items())
            and not any(volume_names.may_expand_to(name, volume.name) for name in kept)
        ]
        return not volumes.remove(sorted(names), [host], access=swarm.access)

    unreachable = [host for host, answered in zip(hosts, map_parallel(clear, hosts), strict=True) if not answered]
    deadline, skipped = swarm.deadline(MANAGER_TIMEOUT), {host.node for host in unreachable}
    deleted = [
        home for home in homes.read(manager, deadline) if home.key in owned.keys() - kept and home.node not in skipped
    ]
    homes.write(manager, deleted, hosts, deadline, remove=True)
    return unreachable
