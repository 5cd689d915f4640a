"""The data classes of a plan."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum


class Impact(IntEnum):
    """How disruptive a change is, worst first."""

    DATA = 0
    DOWN = 1
    RESTART = 2
    CHANGE = 3
    NEW = 4


@dataclass(frozen=True)
class Field:
    """One changed value. None means that it is absent before or after."""

    path: str
    old: str | None
    new: str | None


@dataclass(frozen=True)
class Change:
    """One change, shared by all subjects of a kind that it applies to."""

    impact: Impact
    kind: str
    names: tuple[str, ...]
    words: str
    fields: tuple[Field, ...] = ()


@dataclass(frozen=True)
class Plan:
    """The changes, worst first. ``refused`` is why ``up`` would be refused.

    A plan ``without_state`` compares the settings with nothing, so it cannot show what is changed or deleted.
    ``not_refreshed`` is why it compares them with the state alone, and not with the cluster.
    """

    stack: str
    changes: tuple[Change, ...]
    refused: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    without_state: bool = False
    not_refreshed: str = ""
