"""``Logins``: how the program reaches the machines that exist before the run."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass

from proxmox_swarm.providers.base.inputs import Props
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


@dataclass(frozen=True)
class Logins:
    """The SSH login and the role of each machine, by node name, in the form of a resource's properties."""

    nodes: Mapping[str, Props]

    @staticmethod
    def recorded(state: State) -> Logins:
        """Return the members' logins as the last ``up`` used them."""
        return Logins({name: member.outputs for name, member in state.members.items() if member.target})

    @staticmethod
    def of(settings: Settings, state: State, *, with_unjoined: bool = False) -> Logins:
        """Return the logins for this run. ``with_unjoined`` adds the machines that have booted, but are not members."""
        booted = {name: host.outputs for name, host in state.hosts.items()} if with_unjoined else {}
        logins = {**booted, **Logins.recorded(state).nodes}
        for name, node in settings.nodes.items():
            # A host's login may change in this run, and an imported VM is not in the state yet.
            if name in settings.hosts or (node.adopted and not state.swarm_id):
                login = {"address": node.address, "user": node.user, "host_key": node.host_key, "ssh_port": node.port}
                logins[name] = {"role": node.role, **logins.get(name, {}), "node": name, **login}
        return Logins(logins)

    @property
    def managers(self) -> list[Props]:
        """The logins of the managers. A member counts with its recorded role, because the run has not changed it yet."""
        return [login for login in self.nodes.values() if login.get("role") == "manager"]

    def without(self, names: Container[str]) -> Logins:
        """Return the logins of all other nodes."""
        return Logins({name: login for name, login in self.nodes.items() if name not in names})
