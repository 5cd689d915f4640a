"""What a member is declared to be, and what was found."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from proxmox_swarm.host.target import Target

#: ok; drifted (a member, but not as declared); not_ready (a member whose heartbeats do not arrive); left (inactive);
#: rebuilt (inactive, another machine); removed (still active, but the swarm has no node of its own for it); foreign (in
#: another swarm); pending, locked, error (the engine's own words); unreachable (the host or its engine does not answer).
Verdict = Literal[
    "ok", "drifted", "not_ready", "left", "rebuilt", "removed", "foreign", "pending", "locked", "error", "unreachable"
]
Role = Literal["manager", "worker"]
Availability = Literal["active", "pause", "drain"]


@dataclass(frozen=True)
class MemberSpec:
    """One declared member. It listens on and advertises ``target.address``, unless it ``roams``.

    ``data_path`` is its address for overlay traffic where that is another one; a node gets it when it joins.
    ``adopted``: it was a member before it was declared. Labels found on it are kept where none of that name is declared, and
    are no drift; ``undeclared`` are labels that were declared once and are not any more: those go. ``imported_as`` is the
    host name that an adopted member had when it was first seen. ``shared``: it is an existing host, which is known by
    its host key, because its address may change.
    """

    target: Target
    role: Role
    availability: Availability = "active"
    labels: Mapping[str, str] = field(default_factory=dict)
    data_path_port: int = 4789
    data_path: str = ""
    adopted: bool = False
    undeclared: tuple[str, ...] = ()
    imported_as: str = ""
    shared: bool = False

    @property
    def roams(self) -> bool:
        """Whether its engine finds its own address at each start: see :mod:`proxmox_swarm.swarm.membership.addresses`."""
        return self.role == "worker" and self.target.by_name

    @property
    def hostname(self) -> str:
        """The host name that it should have; "" where any will do."""
        return self.imported_as if self.adopted else self.target.node


@dataclass(frozen=True)
class MemberState:
    """What was found: a verdict, its reason, and the member as the swarm has it.

    ``engine_id`` is the engine's own id, which a rebuilt machine does not share. ``hostname`` is the one that it was
    left with. ``leaderless``: it answers, and counts as unreachable only because no manager does.
    """

    verdict: Verdict
    detail: str
    node_id: str
    role: str
    availability: str
    labels: dict[str, str]
    engine_id: str = ""
    hostname: str = field(default="", compare=False)
    leaderless: bool = False
