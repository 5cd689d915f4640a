"""The ``MachineControl`` of a VM on Proxmox VE."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Props, say, target
from proxmox_swarm.proxmox import power, removal
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.endpoint import has_credentials as has_credentials
from proxmox_swarm.swarm.engine.errors import MachineOff


class VmControl:
    """The control of the VM that a resource's ``proxmox`` input identifies."""

    def __init__(self, props: Props) -> None:
        api = props["proxmox"]
        self._props, self._node = props, props["node"]
        self._id, self._endpoints, self._insecure = int(api["vm_id"]), api["endpoints"], bool(api["insecure"])

    @property
    def _timeout(self) -> float:
        return float(self._props["deadlines"]["boot"])

    def power(self) -> str:
        """Return the VM's power status from its Proxmox VE host."""
        return power.power_of({self._node: self._id}, self._endpoints, insecure=self._insecure)[self._node]

    def is_booting(self) -> bool:
        """Return whether the VM's uptime is shorter than the boot deadline."""
        return power.is_booting(self._id, self._endpoints, insecure=self._insecure, within=self._timeout)

    def has_pending_changes(self) -> bool:
        """Return whether Proxmox VE lists pending configuration changes for the VM."""
        return power.is_pending(self._id, self._endpoints, insecure=self._insecure)

    def running_hardware(self) -> dict[str, Any]:
        """Return the values that the VM was started with. Its configuration also includes pending changes."""
        try:
            client = Client(self._endpoints, insecure=self._insecure)
            guest = next((guest for guest in client.guests() if guest.vm_id == self._id), None)
            options = client.read(f"nodes/{guest.host}/qemu/{self._id}/pending") if guest else []
        except ProxmoxError:
            return {}
        values = {option["key"]: str(option.get("value", "")) for option in options}
        cores, memory = values.get("cores"), _main_value(values.get("memory", ""), "current")
        found = {
            "cpu": cores and int(cores),
            "cpu_type": _main_value(values.get("cpu", ""), "cputype"),
            "memory": memory and int(memory) / 1024,
        }
        return {key: value for key, value in found.items() if value}

    def require_removable(self, *, quiet: bool = False) -> None:
        """Raise VmNotFree if the VM must not be deleted. Otherwise print the command that restores its manual settings."""
        command = removal.require_removable(
            self._id,
            self._endpoints,
            insecure=self._insecure,
            adopted=bool(self._props.get("adopted")),
            own_startup=self._node in provider_run.current.declared.without_start_order,
            purge=self._node not in provider_run.current.declared.without_purge,
            rebuilt=self._node in provider_run.current.declared.devices,  # It has every VM node that is still declared.
            must_answer=not quiet,
            devices=provider_run.current.declared.devices.get(self._node, ()),
        )
        if command and not quiet:
            text = (
                f"{self._node} had manual VM settings that a new VM will not have. To restore them, run this as root on "
                f"its Proxmox VE host: `{command}`"
            )
            say("swarm", text)

    def wait_until_free(self, on_wait: Callable[[str], None]) -> None:
        """Wait until the VM is unlocked and Proxmox VE has a quorum. Raises VmNotFree."""
        power.wait_until_free(self._id, self._endpoints, insecure=self._insecure, timeout=self._timeout, say=on_wait)

    def power_cycle(self) -> None:
        """Stop and start the VM, each within the boot deadline. Raises MachineOff or ProxmoxError."""
        try:
            power.power_cycle(self._node, self._id, self._endpoints, insecure=self._insecure, timeout=self._timeout)
        except power.NotStarted as error:
            hint = "The VM is off. Fix the cause or undo the change, then run `proxmox-swarm up`, which starts it."
            raise MachineOff("power cycle", target=str(target(self._props)), cause=str(error), hint=hint) from error


def _main_value(option: str, key: str) -> str:
    """Return the value of an option's default key, which may be omitted: ``host,flags=+aes`` or ``cputype=host``."""
    parts = (part.removeprefix(f"{key}=") for part in option.split(","))
    return next((part for part in parts if "=" not in part), "")
