"""``MachineControl``: the operations on a node's machine that do not use SSH, such as a power cycle."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from proxmox_swarm.providers.base.inputs import Props


class MachineControl(Protocol):
    """The power control and status of one machine. Its queries never raise."""

    def power(self) -> str:
        """Return ``running``, ``stopped``, ``absent``, or the reason why the status is unknown."""

    def is_booting(self) -> bool:
        """Return whether the machine was started less than ``deadlines.boot`` ago."""

    def has_pending_changes(self) -> bool:
        """Return whether hardware changes are waiting for the next start, or True if that is unknown."""

    def running_hardware(self) -> dict[str, Any]:
        """Return the ``cpu``, ``cpu_type`` and ``memory`` (GiB) in effect, without the values that are unknown."""

    def require_removable(self, *, quiet: bool = False) -> None:
        """Raise if the machine or one of its disks must not be deleted. With ``quiet``, print no advice."""

    def wait_until_free(self, on_wait: Callable[[str], None]) -> None:
        """Wait until nothing, such as a backup, prevents a power cycle or deletion. ``on_wait`` gets each reason."""

    def power_cycle(self) -> None:
        """Switch the machine off and on. Raises MachineOff if it stays off."""


def control_of(props: Props) -> MachineControl | None:
    """Return the control of a resource's machine, or None for a machine that is reached only over SSH."""
    if not props.get("proxmox"):
        return None
    # A preview without changes does not need the API client.
    from proxmox_swarm.providers.nodes.vm_control import VmControl

    return VmControl(props)


def has_vm_credentials() -> bool:
    """Return whether this run has credentials for Proxmox VE. A preview without them contacts no VM."""
    from proxmox_swarm.providers.nodes.vm_control import has_credentials

    return has_credentials()
