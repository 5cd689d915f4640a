"""Decide the marker of the stack's VMs and files."""

from __future__ import annotations

from dataclasses import replace
from itertools import count

import pulumi

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.marker import with_recorded


def with_marker(settings: Settings, state: State, run: RunOptions, endpoint: str) -> Settings:
    """Return the settings with the recorded marker, or else with one that no other stack uses.

    A renamed stack keeps its marker. With the same marker, a new stack would overwrite and delete that stack's images,
    and change its firewalls.
    """
    if state.claims or not (settings.vms and run.has_state and has_credentials(settings)):
        return with_recorded(settings, state)
    from proxmox_swarm.components.machines.proxmox import host_checks  # loads the Proxmox VE API client

    taken = host_checks.tags_of_others(settings, endpoint)
    markers = (settings.marker if number == 1 else f"{settings.marker}-{number}" for number in count(1))
    marker = next(marker for marker in markers if marker not in taken)
    if marker != settings.marker:
        pulumi.log.warn(f"other VMs have the tag {settings.marker}, so this stack's VMs and files are marked {marker}")
    return replace(settings, fixed_marker=marker)
