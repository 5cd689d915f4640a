"""``ManagerChange``: how a run changes which nodes are managers."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from proxmox_swarm.providers.base.inputs import Address


@dataclass(frozen=True)
class ManagerChange:
    """The managers before a run that promotes, demotes, adds or removes a manager. Empty for any other run."""

    #: The SSH login of each manager in the state, by name. The run reaches the swarm through these logins too.
    former: Mapping[str, Address] = field(default_factory=dict)
    #: The former managers that keep both their role and their machine, and so their copy of the Raft state.
    kept: Collection[str] = ()

    @property
    def keeps_no_manager(self) -> bool:
        """Whether every declared manager must get the Raft state from a former manager."""
        return bool(self.former) and not self.kept
