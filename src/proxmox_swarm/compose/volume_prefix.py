"""Keep the volume names of a renamed Docker stack, because Docker cannot rename a volume."""

from __future__ import annotations

import copy
from collections.abc import Mapping

from proxmox_swarm.compose.document import Table
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec


def with_prefix(stack: str, prefix: str, services: Mapping[str, Json], written: Table) -> dict[str, Json]:
    """Return the services of ``stack`` with the volume names that they would have in a stack named ``prefix``.

    External volumes and those with a ``name:`` in the ``written`` file keep their names.
    """
    volumes = written.table("volumes")
    names = {f"{stack}_{key}": f"{prefix}_{key}" for key in volumes.entries if "name" not in volumes.table(key).entries}
    found = copy.deepcopy(dict(services))
    for entry in (entry for body in found.values() for entry in mounts.entries(ServiceSpec(body).template)):
        if entry.stack == stack:
            entry.raw["VolumeOptions"]["Labels"][STACK] = prefix
            entry.raw["Source"] = names.get(entry.source, entry.source)
    return found
