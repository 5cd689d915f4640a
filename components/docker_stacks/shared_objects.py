"""Networks, secrets and configs that one stack creates and other stacks of the program use."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import pulumi

from proxmox_swarm.components.docker_stacks.data_plan import Proposals
from proxmox_swarm.components.docker_stacks.handover import Handover
from proxmox_swarm.components.swarm_ref import VersionedObject
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.external_use import KINDS


@dataclass(frozen=True)
class SharedNetwork:
    """A network, with the Docker stack that creates it and that stack's declaration of it."""

    stack: str
    body: Mapping[str, Any]
    network_id: pulumi.Output[str]


@dataclass(frozen=True)
class Shared:
    """The objects that the Docker stacks of one program share. If two stacks declare a name, the first stack's applies.

    ``names`` lists, by kind, the objects that will be declared. ``networks`` and ``contents`` fill as they are declared.
    """

    names: Mapping[str, Collection[str]] = field(default_factory=lambda: dict.fromkeys(KINDS, ()))
    networks: dict[str, SharedNetwork] = field(default_factory=dict)
    contents: Mapping[str, dict[str, VersionedObject]] = field(default_factory=lambda: {"secrets": {}, "configs": {}})
    handover: Handover = field(default_factory=Handover)
    homes: Proposals = field(default_factory=dict)
    #: The values of the settings' secrets, for builds.
    values: Mapping[str, pulumi.Input[str]] = field(default_factory=dict, repr=False)

    @staticmethod
    def by(specs: Iterable[StackSpec]) -> Shared:
        """Return a registry with the names of the objects that these Docker stacks will declare."""
        listed = list(specs)
        return Shared({kind: {name for spec in listed for name in getattr(spec, kind)} for kind in KINDS})

    def network(self, stack: str, name: str, body: Mapping[str, Any]) -> pulumi.Output[str] | None:
        """Return the network's ID if another stack creates it, or None. Raises pulumi.RunError if the two differ."""
        if (existing := self.networks.get(name)) is None:
            return None
        mine, theirs = network_spec.network_fields(body), network_spec.network_fields(existing.body)
        if difference := network_spec.differences(mine, theirs) or network_spec.differences(theirs, mine):
            raise pulumi.RunError(
                f"stack {stack}: network {name} is also declared by stack {existing.stack}, with {difference}. "
                "Use the same options in both stacks, or declare the network as `external: true` in one of them"
            )
        return existing.network_id
