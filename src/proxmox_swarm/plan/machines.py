"""The values that change on a VM, and the reason why a VM is rebuilt."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from proxmox_swarm.common.fields import KNOWN_AFTER_UP, Field, changed
from proxmox_swarm.plan.model import Step

#: Inputs whose update changes only Pulumi's state.
STATE_ONLY_INPUTS = {"deleteUnreferencedDisksOnDestroy", "purgeOnDestroy"}
#: The display name of a VM's property, and the field that shows the same change if the settings cause it.
NAMES = {
    "cpu.cores": ("cpu", "hardware.cpu"),
    "cpu.type": ("cpuType", "hardware.cpu_type"),
    "memory.dedicated": ("memory (MiB)", "hardware.memory"),
    "disks.0.size": ("boot", "hardware.boot"),
}
HOLDER_NAMES = {"disks.0.size": ("data", "data")}
#: The settings keys of the properties that replace a VM and are not part of its trigger.
REPLACING = {"vmId": "id", "disks.0.datastoreId": "datastore"}


def fields_of(step: Step, node: str, shown: Collection[str]) -> Iterator[Field]:
    """Yield the values that an update changes on a node's VM or holder VM, except those that are already ``shown``."""
    if step.new.get("startup"):
        yield from changed(_startup(step.old), _startup(step.new))
    if "usbs" in step.keys:
        yield from changed(_usb(step.old), _usb(step.new))
    keys = {*step.keys} - STATE_ONLY_INPUTS - {"startup", "usbs", "started", "name"}
    names, prefix = (NAMES, "vm") if step.name == node else (HOLDER_NAMES, "holder")
    for field in _differences(step):
        name, same = names.get(field.path, (f"{prefix}.{field.path}", ""))
        # A refresh adds the defaults that the program does not declare.
        if field.path.partition(".")[0] in keys and same not in shown and field.new not in (None, KNOWN_AFTER_UP):
            yield Field(name, field.old, field.new)


def rebuild_reason(step: Step) -> str:
    """Return why a step replaces a VM, as a clause that can follow "because"."""
    old, new = (_trigger_values(trigger) for trigger in step.triggers)
    if step.triggers[0] and not old and new:  # the trigger of an imported VM has no values
        return f"generation changes to {new['generation']}"
    fields = list(changed(old, new)) if old and new else []
    fields += [Field(REPLACING[f.path], f.old, f.new) for f in _differences(step) if f.path in REPLACING]
    reasons = [f"{f.path} changes from {f.old or 'none'} to {f.new or 'none'}" for f in fields]
    if len(step.new.get("disks") or ()) < len(step.old.get("disks") or ()):
        reasons.append("a disk is removed")
    if reasons:
        return " and ".join(reasons)
    if step.unfinished:
        return "an earlier rebuild did not finish"
    if _first_boot_file(step.old) != _first_boot_file(step.new):
        return "its first-boot file is replaced"
    return f"{', '.join(step.keys)} cannot change in place" if step.keys else "Pulumi was asked to replace it"


def _trigger_values(trigger: str) -> dict[str, str]:
    """Return the values of a recorded replacement trigger, in which keys and values alternate."""
    words = trigger.split()
    return dict(zip(words[::2], words[1::2], strict=False))


def _differences(step: Step) -> Iterator[Field]:
    return changed(_by_index(step.old), _by_index(step.new))


def _by_index(value: Any) -> Any:
    """Turn each list of devices into a mapping, so that the devices are compared value by value."""
    if isinstance(value, list) and value and all(isinstance(item, Mapping) for item in value):
        value = {str(index): item for index, item in enumerate(value)}
    if isinstance(value, Mapping):
        return {key: _by_index(item) for key, item in value.items() if not key.startswith("__")}
    return value


def _first_boot_file(machine: Mapping[str, Any]) -> object:
    return (machine.get("initialization") or {}).get("userDataFileId")


def _startup(machine: Mapping[str, Any]) -> dict[str, Any]:
    """Return a VM's startup options under their settings keys. The provider uses -1 for an option that is not set."""
    found, names = machine.get("startup") or {}, {"order": "order", "upDelay": "up", "downDelay": "down"}
    return {"startup": {key: found[option] for option, key in names.items() if found.get(option, -1) != -1}}


def _usb(machine: Mapping[str, Any]) -> dict[str, Any]:
    """Return a VM's USB devices by mapping name. A device that was added manually is listed by its address."""
    return {"usb": [device.get("mapping") or device.get("host") for device in machine.get("usbs") or []]}
