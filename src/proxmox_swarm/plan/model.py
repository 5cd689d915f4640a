"""The data classes of a plan."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.effects import Effect
from proxmox_swarm.common.effects import Impact as Impact
from proxmox_swarm.common.fields import Field as Field


@dataclass(frozen=True)
class Step:
    """One step of a preview."""

    operation: str
    kind: str
    name: str
    old: Mapping[str, Any]
    new: Mapping[str, Any]
    #: The inputs that the provider reports as changed, including those whose values Pulumi hides.
    keys: tuple[str, ...] = ()
    #: The old and the new replacement trigger.
    triggers: tuple[str, str] = ("", "")
    #: Whether an earlier run deleted the resource, and did not create its replacement.
    unfinished: bool = False
    #: Whether the type is one that only a user's own program declares.
    is_foreign: bool = False
    #: Whether the resource belongs to an existing host rather than a VM.
    on_existing_host: bool = False


@dataclass(frozen=True)
class Change:
    """A change that applies to one or more objects of the same ``kind``. ``words`` is its description."""

    impact: Impact
    kind: str
    names: tuple[str, ...]
    words: str
    fields: tuple[Field, ...] = ()

    @staticmethod
    def of(effect: Effect) -> Change:
        """Return the change that shows an effect on a line of its own."""
        return Change(effect.impact, effect.kind, (effect.name,) if effect.name else (), effect.text, effect.fields)


@dataclass(frozen=True)
class Plan:
    """The changes that ``up`` would make, most disruptive first. ``refused`` lists the reasons why ``up`` would fail.

    A plan ``without_state`` was made from the settings alone, so it cannot show updates or deletions.
    ``not_refreshed`` is the reason why the settings were compared only with the state, not with the live cluster.
    """

    stack: str
    changes: tuple[Change, ...]
    refused: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    without_state: bool = False
    not_refreshed: str = ""
