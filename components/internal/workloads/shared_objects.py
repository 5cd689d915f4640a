"""Networks, secrets and configs that one stack creates and other stacks of the program use."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import pulumi

from proxmox_swarm.components.internal.workloads.handover import Handover
from proxmox_swarm.components.swarm_ref import Named
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.external_use import KINDS


@dataclass(frozen=True)
class SharedNetwork:
    """A network, with the stack that makes it and what that one says of it."""

    stack: str
    body: Mapping[str, Any]
    network_id: pulumi.Output[str]


@dataclass(frozen=True)
class Shared:
    """``names`` has, by kind, what will be made; the others fill while it is. Of one name the first stack's counts."""

    names: Mapping[str, Collection[str]] = field(default_factory=lambda: dict.fromkeys(KINDS, ()))
    networks: dict[str, SharedNetwork] = field(default_factory=dict)
    contents: Mapping[str, dict[str, Named]] = field(default_factory=lambda: {"secrets": {}, "configs": {}})
    handover: Handover = field(default_factory=Handover)

    @staticmethod
    def by(specs: Iterable[StackSpec]) -> Shared:
        """What these stacks are about to make."""
        listed = list(specs)
        return Shared({kind: {name for spec in listed for name in getattr(spec, kind)} for kind in KINDS})

    def network(self, stack: str, name: str, body: Mapping[str, Any]) -> pulumi.Output[str] | None:
        """The id of such a network where another stack makes it. Raises pulumi.RunError where that one is different."""
        if (there := self.networks.get(name)) is None:
            return None
        mine, theirs = network_spec.network_fields(body), network_spec.network_fields(there.body)
        if difference := network_spec.differences(mine, theirs) or network_spec.differences(theirs, mine):
            raise pulumi.RunError(
                f"stack {stack}: network {name} is declared by stack {there.stack} too, with {difference}. "
                f"Declare it alike, or as `external: true` in one of them"
            )
        return there.network_id
