"""Find the marker that a stack's VMs and files already have. It stays the same after ``pulumi stack rename``."""

from __future__ import annotations

from dataclasses import replace

from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.model import State


def with_recorded(settings: Settings, state: State) -> Settings:
    """Return the settings with the marker in the state, if the state has a VM's claim."""
    recorded = [claim.tag for claim in state.claims.values() if claim.tag]
    files = [snippet.id for snippet in state.snippets.values()]
    # After a rename, earlier versions rebuilt the VMs with the new marker, and did not update the claims.
    fitting = (marker for marker in (*recorded, settings.marker) if all(f"/{marker}-" in file for file in files))
    return replace(settings, fixed_marker=next(fitting, recorded[0])) if recorded else settings
