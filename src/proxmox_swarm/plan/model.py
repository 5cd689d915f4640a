"""The data classes of a plan."""

from __future__ import annotations

from dataclasses import dataclass

from proxmox_swarm.common.effects import Impact as Impact
from proxmox_swarm.common.fields import Field as Field


@dataclass(frozen=True)
class Change:
    """A change that applies to one or more objects of the same ``kind``. ``words`` is its description."""

    impact: Impact
    kind: str
    names: tuple[str, ...]
    words: str
    fields: tuple[Field, ...] = ()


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
