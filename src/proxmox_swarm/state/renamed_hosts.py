"""Find VMs whose host left the Proxmox VE cluster: it was renamed, or high availability moved them before its removal.

Pulumi would recreate these VMs, so the program refuses the run until the command has recorded their new host.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import NamedTuple

from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.model import State


class Move(NamedTuple):
    """The host that left the Proxmox VE cluster, and the host that has the node's VM now."""

    old: str
    new: str


def moves(settings: Settings, state: State, former: Container[str], located: Mapping[str, str]) -> dict[str, Move]:
    """Return the move of each node that is declared or recorded on a ``former`` host, but ``located`` on a member."""
    return {
        name: Move(host, located[name])
        for name, recorded in state.hosts_of_nodes.items()
        if name in settings.vms and name in located and located[name] not in former
        for host in (settings.vms[name].host, *recorded)
        if host in former
    }
