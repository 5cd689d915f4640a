"""``start``: power on the VMs of nodes.

``up`` also starts VMs, but it queries the managers first, so it fails if a majority of the managers is powered off.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.declared import last_settings, read_state
from proxmox_swarm.state.marker import with_recorded


def start(stack: str, project: Path, names: Sequence[str], say: Callable[[str], None]) -> None:
    """Start the VMs of the named nodes, unless they are running. Raises CommandError, ProxmoxError."""
    settings = last_settings(project, stack)
    unknown = [name for name in names if name not in settings.nodes]
    if unknown:
        known = ", ".join(settings.nodes)
        raise CommandError(f"stack {stack} declares no node {', '.join(unknown)}. Its nodes are: {known}")
    if hosts := [name for name in names if name in settings.hosts]:
        raise CommandError(
            f"only VMs can be started. Power on {', '.join(hosts)} yourself: an existing host rejoins when it boots. "
            "Nothing was started"
        )
    with suppress(CommandError, OSError):  # The backend may run on the VMs that are off.
        settings = with_recorded(settings, read_state(project, stack))
    machines.start(settings, names, say)
