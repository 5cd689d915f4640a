"""Check the Pulumi CLI that runs the program."""

from __future__ import annotations

import pulumi

from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.toolchain import versions


def require_supported() -> None:
    """Raise pulumi.RunError if the CLI is too old. It would drop the triggers that rebuild VMs from the state."""
    if current_run.is_mocked():
        return
    oldest = versions.pinned().pulumi
    try:
        pulumi.require_pulumi_version(f">={oldest}")
    except Exception as error:  # noqa: BLE001 - the SDK raises a plain Exception
        raise pulumi.RunError(
            f"proxmox-swarm needs Pulumi CLI {oldest} or newer, and Pulumi answered: {str(error).strip()}\n"
            "Install a newer CLI, or run the command through `proxmox-swarm exec`, which installs one"
        ) from None
