"""The fixed ports that a service publishes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from proxmox_swarm.swarm.engine.api import Json


class Port(NamedTuple):
    """A published port, such as ``80/tcp``, and whether it is in mode host."""

    number: str
    on_host: bool

    @staticmethod
    def of(entry: Json) -> Port:
        """The port of an entry of ``EndpointSpec.Ports`` or ``Endpoint.Ports``."""
        number = f"{entry.get('PublishedPort')}/{entry.get('Protocol') or 'tcp'}"
        return Port(number, entry.get("PublishMode") == "host")

    def __str__(self) -> str:
        """``80/tcp``, or ``80/tcp (host)``."""
        return f"{self.number} (host)" if self.on_host else self.number


def published(spec: Json) -> Iterator[Port]:
    """The ports of a service spec, without those whose number the engine chooses."""
    return (
        Port.of(entry) for entry in (spec.get("EndpointSpec") or {}).get("Ports") or () if entry.get("PublishedPort")
    )
