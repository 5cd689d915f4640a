"""``MachineControl``: what providers can do with a node's machine other than log in to it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from proxmox_swarm.providers.support.base import Props


class MachineControl(Protocol):
    """The power and state of one machine. Queries raise nothing."""

    def power(self) -> str:
        """``running``, ``stopped``, ``absent``, or the reason why the state is unknown."""

    def is_booting(self) -> bool:
        """Whether the machine was started less than ``deadlines.boot`` ago."""

    def has_pending_changes(self) -> bool:
        """Whether hardware changes wait for the next start; True if that is unknown."""

    def require_removable(self) -> None:
        """Raise if the machine or one of its disks must not be deleted."""

    def wait_until_free(self, on_wait: Callable[[str], None]) -> None:
        """Wait until nothing, such as a backup, prevents a power cycle or deletion. ``on_wait`` gets each reason."""

    def power_cycle(self) -> None:
        """Switch the machine off and on. Raises MachineOff if it stays off."""


def control_of(props: Props) -> MachineControl | None:
    """The control of a resource's machine; None for a machine that is only reached by SSH."""
    if not props.get("proxmox"):
        return None
    from proxmox_swarm.providers.support.vm_control import (
        VmControl,  # an unchanged preview does not need the API client
    )

    return VmControl(props)
