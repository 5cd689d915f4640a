"""What a plan consists of."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum


class Impact(IntEnum):
    """How bad a change is for what runs, worst first."""

    DATA = 0
    DOWN = 1
    RESTART = 2
    CHANGE = 3
    NEW = 4


@dataclass(frozen=True)
class Field:
    """One value that changes. None: it is not there before, or afterwards."""

    path: str
    old: str | None
    new: str | None


@dataclass(frozen=True)
class Change:
    """What happens to things of one kind, which are told together where all of it is the same."""

    impact: Impact
    kind: str
    names: tuple[str, ...]
    words: str
    fields: tuple[Field, ...] = ()


@dataclass(frozen=True)
class Plan:
    """The changes, worst first, and in their order within that. ``refused`` is why there can be no ``up``.

    A plan ``without_state`` compares the settings with nothing, so it cannot show what is changed or deleted.
    ``not_refreshed`` is why it compares them with the state alone, and not with the cluster.
    """

    stack: str
    changes: tuple[Change, ...]
    refused: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    without_state: bool = False
    not_refreshed: str = ""
