"""What a run does to nodes, services and data, beyond what Pulumi's steps show.

Pulumi passes only text from the program and its providers to the command. They therefore print each effect for the
reader, and also append it to a file for the command. Pulumi does not mask secrets in that file.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from enum import IntEnum, StrEnum
from typing import Any

from proxmox_swarm.common.fields import Field

#: The environment variable that names the file. Plain Pulumi runs without it.
VARIABLE = "PROXMOX_SWARM_EFFECTS"


class Impact(IntEnum):
    """The impact of a change, from most to least disruptive."""

    DATA = 0
    DOWN = 1
    RESTART = 2
    CHANGE = 3
    NEW = 4


class Topic(StrEnum):
    """What an effect is about. It decides how the plan combines the effect with Pulumi's steps on the same object."""

    #: Something that happens in addition to the steps.
    OTHER = "other"
    #: A create step finds the object already there. The effect replaces "created".
    TAKEOVER = "takeover"
    #: The reason for an update in which no declared value changes. The effect replaces the general description.
    UPDATE = "update"
    #: A node cannot be reached.
    UNREACHABLE = "unreachable"
    #: A node's settings could not be read. The plan omits this for a node that is unreachable or rekeyed.
    UNREAD = "unread"
    #: A host has a new key, so a refresh with the old key says nothing about it.
    REKEYED = "rekeyed"
    #: A node differs from its last declaration.
    DRIFT = "drift"
    #: A node's tasks move away, although the node does not restart.
    DRAIN = "drain"
    #: A node's engine is not restarted, although daemon.json changes. For a service: its tasks meet its new constraints.
    NO_RESTART = "no-restart"
    #: All tasks of a service stop before any starts. The effect replaces the description of the update order.
    HELD = "held"
    #: A fact about a service that the plan adds to its step, and omits if the service has none.
    REMARK = "remark"
    #: The run skips a worker that is offline. This is not a change.
    SKIPPED = "skipped"
    #: `up` has restarted a node.
    RESTARTED = "restarted"
    #: Something that `up` prints even without a plan, such as a revoked SSH key.
    NOTABLE = "notable"


@dataclass(frozen=True)
class Effect:
    """One effect on one object. ``kind`` is a noun such as "node", "service", "volume" or "path".

    The swarm itself has the kind "swarm" and no name. ``text`` is only displayed. No attribute may contain a secret.
    """

    kind: str
    name: str
    impact: Impact
    text: str
    topic: Topic = Topic.OTHER
    fields: tuple[Field, ...] = ()

    def __str__(self) -> str:
        subject = self.name if self.kind == "node" else f"{self.kind} {self.name}".strip()
        return " ".join(f"{subject}: {self.text}".split())

    @staticmethod
    def of(found: Mapping[str, Any]) -> Effect:
        """Return the effect of a record."""
        fields = tuple(Field(**field) for field in found["fields"])
        return Effect(**{**found, "impact": Impact(found["impact"]), "topic": Topic(found["topic"]), "fields": fields})


def record(effect: Effect) -> None:
    """Append an effect to the run's file, if it has one. A single write keeps the lines of several processes apart."""
    if path := os.environ.get(VARIABLE):
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "wb", buffering=0) as file:
            file.write(f"{json.dumps(asdict(effect))}\n".encode())


def records(lines: str) -> list[dict[str, Any]]:
    """Return each record in the text of a file once. Pulumi may compare a resource several times in one run."""
    return [json.loads(line) for line in dict.fromkeys(lines.splitlines())]


def recorded(lines: str) -> list[Effect]:
    """Return each effect in the text of a file once."""
    return [Effect.of(found) for found in records(lines)]
