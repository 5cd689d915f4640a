"""Named volumes. Each node makes its own when the first container there wants it, and never changes it afterwards.

So a changed option would reach the nodes that have no such volume yet, and no other: that is refused before anything starts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, HostError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.parallel import all_answers, answers_within

#: So long nodes are asked what they have; who has not answered then is away.
ANSWER = 20.0
#: For containers to end that hold a volume which is to go.
ENDING = 60.0
#: What an engine calls the volume of a container that asks for one and gives it no name.
_NAMELESS = re.compile("[0-9a-f]{64}")


@dataclass(frozen=True)
class Volume:
    """A volume as it is declared: a driver and its options."""

    driver: str = "local"
    options: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        options = ", ".join(f"{key}={value}" for key, value in sorted(self.options.items()))
        return f"driver {self.driver}, {options or 'no options'}"


def mounts_of(spec: Json) -> list[Json]:
    """The mounts of a service's spec."""
    return ((spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}).get("Mounts") or []


def declared_in(mounts: Iterable[Json]) -> dict[str, Volume]:
    """The volumes that a service's mounts (``ContainerSpec.Mounts``) declare, by name.

    One that the Compose file calls external carries neither driver nor labels: whatever a node has is right.
    """
    found = {}
    for mount in mounts:
        options = mount.get("VolumeOptions") or {}
        driver = options.get("DriverConfig") or {}
        if mount.get("Type") == "volume" and mount.get("Source") and (driver or options.get("Labels")):
            found[mount["Source"]] = Volume(driver.get("Name") or "local", driver.get("Options") or {})
    return found


def check(volumes: Mapping[str, Volume], nodes: Sequence[Target], *, access: Access = SSH) -> list[Target]:
    """Refuse to go on where a node has a volume of such a name with another driver or other options.

    ``nodes`` are those that the service may run on. Returns those that did not answer. Raises SwarmError, EngineError.
    """

    def ask(node: Target) -> list[str] | None:
        engine = access.engine(node)
        try:
            return [
                f"volume {name} on {node} has {there}; declared: {wanted}"
                for name, wanted in sorted(volumes.items())
                if (there := _look(engine, name)) is not None and there != wanted
            ]
        except HostError:
            return None

    answers = answers_within(ask, nodes if volumes else (), ANSWER)
    if wrong := [line for answer in answers for line in answer or []]:
        raise SwarmError(
            "checking volumes",
            cause="\n".join(wrong),
            hint=(
                "Docker cannot change a volume. Declare it as it is, or give the new one another name; "
                "or save its data and remove it on that node with `docker volume rm`."
            ),
        )
    return [node for node, answer in zip(nodes, answers, strict=bool(volumes)) if answer is None]


def remove(names: Sequence[str], nodes: Sequence[Target], *, access: Access = SSH) -> list[Target]:
    """Remove these volumes, and their data, on every node that has them, once containers that are ending have ended.

    Returns the nodes that did not answer. Raises SwarmError where a container goes on using one, EngineError.
    """
    limit = Deadline.after(ENDING, access.clock)

    def clear(node: Target) -> list[str] | None:
        try:
            return [line for name in names if (line := _remove(access.engine(node), name, limit))]
        except HostError:
            return None

    answers = all_answers(clear, nodes if names else ())
    if left := [line for answer in answers for line in answer or []]:
        raise SwarmError(
            "removing volumes", cause="\n".join(left), hint="Remove the containers that use them, then run this again."
        )
    return [node for node, answer in zip(nodes, answers, strict=bool(names)) if answer is None]


def on_own_disk(node: Target, *, access: Access = SSH) -> list[str]:
    """Volumes that have a name and their data on the node itself, not on NFS or the like. Raises HostError, EngineError."""
    return sorted(volume["Name"] for volume in access.engine(node).listing("volumes") if is_on_own_disk(volume))


def is_on_own_disk(volume: Json) -> bool:
    """Whether a volume that a node lists has a name, and its data on that node."""
    return volume["Driver"] == "local" and not volume.get("Options") and not _NAMELESS.fullmatch(volume["Name"])


def listings(nodes: Sequence[Target], *, access: Access = SSH) -> dict[str, list[Json]]:
    """The volumes of each node that answers, by the node's name."""

    def ask(node: Target) -> list[Json] | None:
        try:
            return access.engine(node).listing("volumes")
        except OperationError:
            return None

    answers = answers_within(ask, nodes, ANSWER)
    return {node.node: answer for node, answer in zip(nodes, answers, strict=True) if answer is not None}


def _look(engine: EngineApi, name: str) -> Volume | None:
    found = none_if_missing(lambda: engine.look("volumes", name))
    return Volume(found["Driver"], found.get("Options") or {}) if found is not None else None


def _remove(engine: EngineApi, name: str, limit: Deadline) -> str:
    """Remove a volume; why it is still there at the deadline, "" when it is not."""
    while True:
        try:
            none_if_missing(lambda: engine.remove("volumes", name))
            return ""
        except EngineError as error:
            if error.status != 409:
                raise
            if limit.over:
                return f"volume {name} on {engine.where}: {error.message}"
        limit.clock.sleep(0.5)
