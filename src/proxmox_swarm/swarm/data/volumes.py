"""Check and remove named volumes.

A node creates a volume when the first container mounts it, and never changes it afterwards. A changed driver option would
therefore apply only on nodes that do not have the volume yet, so such a change is refused before any task starts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, HostError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.parallel import map_parallel, map_with_timeout
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: Seconds to wait for the nodes to list their volumes. A node that takes longer is treated as offline.
RESPONSE_TIMEOUT = 20.0
#: Seconds to wait for containers to stop before their volume is removed.
CONTAINER_EXIT_TIMEOUT = 60.0


@dataclass(frozen=True)
class Driver:
    """The driver of a volume and the driver's options."""

    name: str = "local"
    options: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        options = ", ".join(f"{key}={value}" for key, value in sorted(self.options.items()))
        return f"driver {self.name}, {options or 'no options'}"


def declared_in(spec: ServiceSpec) -> dict[str, Driver]:
    """Return the driver of each volume that a service defines, by name. Any driver is right for an external volume."""
    return {one.source: Driver(one.driver, one.options) for one in mounts.entries(spec.template) if one.defines_volume}


def check(volumes: Mapping[str, Driver], nodes: Sequence[Target], *, access: Access = SSH) -> list[Target]:
    """Check that no node has one of these volumes with a different driver or different options.

    ``nodes`` are the nodes that may run the service. Return the nodes that did not respond.
    Raises SwarmError, EngineError.
    """

    def find_mismatches(node: Target) -> list[str] | None:
        engine = access.engine(node)
        try:
            return [
                f"volume {name} on {node} has {actual}; declared: {declared}"
                for name, declared in sorted(volumes.items())
                if (actual := _inspect(engine, name)) is not None and actual != declared
            ]
        except HostError:
            return None

    answers = map_with_timeout(find_mismatches, nodes if volumes else (), RESPONSE_TIMEOUT)
    if mismatches := [line for answer in answers for line in answer or []]:
        raise SwarmError(
            "checking volumes",
            cause="\n".join(mismatches),
            hint=(
                "Docker cannot change an existing volume. Change the declaration to match it, or declare a volume with "
                "a new name, or back up its data and remove it on that node with `docker volume rm`."
            ),
        )
    return [node for node, answer in zip(nodes, answers, strict=bool(volumes)) if answer is None]


def remove(names: Sequence[str], nodes: Sequence[Target], *, access: Access = SSH) -> list[Target]:
    """Remove volumes and their data from these nodes, after waiting for their containers to stop.

    Return the nodes that did not respond. Raises SwarmError if a container keeps using a volume; EngineError.
    """
    deadline = Deadline.after(CONTAINER_EXIT_TIMEOUT, access.clock)

    def clear(node: Target) -> list[str] | None:
        try:
            return [line for name in names if (line := _remove(access.engine(node), name, deadline))]
        except HostError:
            return None

    answers = map_parallel(clear, nodes if names else ())
    if still_used := [line for answer in answers for line in answer or []]:
        raise SwarmError(
            "removing volumes",
            cause="\n".join(still_used),
            hint="Remove the containers that use the volumes, then run this command again.",
        )
    return [node for node, answer in zip(nodes, answers, strict=bool(names)) if answer is None]


def _inspect(engine: EngineApi, name: str) -> Driver | None:
    found = none_if_missing(lambda: engine.volume(name))
    return Driver(found.driver, found.options) if found is not None else None


def _remove(engine: EngineApi, name: str, deadline: Deadline) -> str:
    """Remove a volume. Return the engine's error if it is still in use at the deadline, otherwise ""."""
    while True:
        try:
            none_if_missing(lambda: engine.remove("volumes", name))
            return ""
        except EngineError as error:
            if error.status != 409:
                raise
            if deadline.over:
                return f"volume {name} on {engine.where}: {error.message}"
        deadline.clock.sleep(0.5)
