"""Refuse a change of the managers that would lose the swarm's state."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


def all_replaced(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem if the run replaces all managers. A new manager must join through one that has the Raft state."""
    members = recorded.members
    current = [name for name, member in members.items() if member.is_manager]
    declared = [node.name for node in settings.managers]
    if current and not set(current) & set(declared) and (new := [name for name in declared if name not in members]):
        yield Finding.refusal(
            f"no current manager ({', '.join(current)}) would remain, so {', '.join(new)} could not join the swarm, and "
            f"the swarm's state would be lost. Add {new[0]} and run `up` while {current[0]} is still a manager (an even "
            f"number of managers requires guards: {{evenManagers: true}}). Remove {current[0]} with the next `up`"
        )
