"""``ManagerChange``: how a run changes which nodes are managers."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
from proxmox_swarm.providers.base.inputs import Address
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State

_LOGIN = ("node", "address", "user", "host_key", "ssh_port")


@dataclass(frozen=True)
class ManagerChange:
    """The managers before a run that promotes, demotes, adds or removes a manager. Empty for any other run.

    A member records its role only when it has that role, so a run that repeats an interrupted one finds what is left.
    """

    #: The SSH login of each manager in the state, by name. The run reaches the swarm through these logins too.
    former: Mapping[str, Address] = field(default_factory=dict)
    #: The former managers that keep both their role and their machine, and so their copy of the Raft state.
    kept: Collection[str] = ()

    @staticmethod
    def of(settings: Settings, state: State) -> ManagerChange:
        """Compare the declared managers with the roles that the last `up` applied."""
        former = [name for name, member in state.members.items() if member.declared.role == "manager" and member.target]
        declared = {node.name for node in settings.managers}
        # The former only manager keeps its RestoredState until the run that added its peers has ended.
        is_unfinished = len(declared) > 1 and state.named(Kind.RESTORED_STATE)
        if declared == set(former) and not is_unfinished:
            return ManagerChange()
        logins = Logins.of(settings, state).nodes
        return ManagerChange(
            {name: {key: str(logins[name][key]) for key in _LOGIN if logins[name].get(key)} for name in former},
            [name for name in former if name in declared and not _is_rebuilt(name, settings, state)],
        )

    @property
    def keeps_no_manager(self) -> bool:
        """Whether every declared manager must get the Raft state from a former manager."""
        return bool(self.former) and not self.kept


def _is_rebuilt(name: str, settings: Settings, state: State) -> bool:
    if name not in settings.vms or name not in state.vms:
        return False
    loses_disk = name in state.hosts and state.hosts[name].data_disk and settings.vms[name].data is None
    return bool(loses_disk or rebuild_reasons.reasons(settings, settings.vms[name], state))
