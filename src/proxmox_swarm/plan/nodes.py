"""Combine the steps of a node's resources (machine, disks, host settings, membership) into one change."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from proxmox_swarm.common.fields import changed
from proxmox_swarm.components.features import BY_TYPE, FEATURES
from proxmox_swarm.host.public_keys import PREFIX
from proxmox_swarm.host.state import RELOADABLE
from proxmox_swarm.plan.model import Change, Field, Impact
from proxmox_swarm.providers.support.unreachable_actions import START_IF_OFF, START_WITH_QUORUM
from proxmox_swarm.runner.resource_steps import is_existing_host
from proxmox_swarm.runner.state import MANAGED_TYPE_PREFIX, MEMBER, VM

HOST_STATE = f"{MANAGED_TYPE_PREFIX}HostState"
VM_FIREWALL = f"{MANAGED_TYPE_PREFIX}VmFirewall"
#: A high-availability resource. It is created and deleted together with its node, unless the setting itself changes.
HA = "proxmoxve:index/haresource:Haresource"
#: The description of an operation on these resource types.
DESCRIPTIONS = {
    (VM_FIREWALL, "create"): "the firewall rules are also applied to its VM in Proxmox VE",
    (VM_FIREWALL, "update"): "its VM's firewall in Proxmox VE is updated",
    (VM_FIREWALL, "delete"): "its VM's firewall in Proxmox VE is removed",
    (HA, "create"): "high availability is enabled: the VM starts on another host if its host fails",
    (HA, "update"): "its high availability settings are updated",
    (HA, "delete"): "high availability is disabled: the VM stays down if its host fails",
}
#: The display names of a node's resource types.
PARTS = {VM: "VM", HOST_STATE: "host settings", **{kind: feature.title for kind, feature in BY_TYPE.items()}}
#: Inputs whose update changes only Pulumi's state.
STATE_ONLY_INPUTS = {"deleteUnreferencedDisksOnDestroy", "purgeOnDestroy"}
#: The prefixes of the provider's messages about a node that cannot run tasks.
UNHEALTHY_PREFIXES = (
    "unreachable (",
    "not_ready (",
    "pending (",
    "locked (",
    "left (",
    "removed (",
    "rebuilt (",
    "foreign (",
    "error (",
)
#: The inputs of a Member that users declare. The other inputs are derived from other nodes.
DECLARED = ("role", "availability", "labels", "hardware", "address")
#: The providers' messages about a restart: a sequence of steps that starts with a drain, or an upgrade of the engine.
_RESTART = re.compile(r"(?:^|; )drain, |^engine \S+ -> ")
#: The step that sets ``availability: drain``. The node's tasks move, but the node does not restart.
DRAIN = "drain"
#: The program's warning that dockerd on an existing host is not restarted.
_NOT_RESTARTED = re.compile(r"(\S+): docker\.daemon's .* at the next restart of dockerd\b")


@dataclass(frozen=True)
class Step:
    """One step of a preview."""

    operation: str
    kind: str
    name: str
    old: Mapping[str, Any]
    new: Mapping[str, Any]
    #: The inputs that the provider reports as changed, including those whose values Pulumi hides.
    keys: tuple[str, ...] = ()


def of_node(
    name: str,
    steps: Sequence[Step],
    messages: Sequence[str],
    pinned: Sequence[str],
    warnings: Sequence[str] = (),
    *,
    has_quorum: bool = True,
) -> Change | None:
    """Return the change to a node, or None if nothing changes.

    ``messages`` are the providers' messages about the node, and ``pinned`` lists the services that can run only on it.
    ``warnings`` are the warnings of the whole preview.
    """
    operation = {(step.kind, step.name): step.operation for step in steps}
    machine, member = operation.get((VM, name)), operation.get((MEMBER, name))
    fields = tuple(_fields(steps))
    if any(words.startswith("unreachable (") for words in messages):
        # Unread host settings have the same cause, so one message is enough.
        messages = [words for words in messages if not words.startswith("host settings not read")]
    if any((step.kind, step.name) == (VM, name) and "started" in step.keys for step in steps):
        messages = [_as_start(words, has_quorum=has_quorum) for words in messages]
    # An SSH key's comment is free text, so it must not affect the impact.
    impact_messages = [words for words in messages if not words.startswith(PREFIX)]
    lost = any("LOST" in words for words in impact_messages)
    if machine == "delete":
        disk = " and its data disk" if operation.get((VM, f"{name}-data")) == "delete" else ""
        words = f"leaves the swarm; its VM{disk} {'are' if disk else 'is'} deleted, with all volumes"
        return Change(Impact.DATA, "node", (name,), words + _pinned_note(pinned))
    if machine == "create" and member == "create":
        role = next(step.new.get("role") for step in steps if step.kind == MEMBER)
        return Change(Impact.NEW, "node", (name,), f"created; joins as {role}")
    membership = next((step for step in steps if step.kind == MEMBER), None)
    if membership is not None and is_existing_host(membership.new or membership.old):
        if member == "create":
            words = f"existing host {membership.new.get('address')}; joins as {membership.new.get('role')}"
            return Change(Impact.NEW, "node", (name,), "; ".join([words, *messages]))
        if member == "delete":
            words = "is drained and leaves the swarm; the host keeps its data"
            return Change(Impact.DOWN, "node", (name,), words + _pinned_note(pinned))
    if machine is not None and machine.endswith(("replace", "replacement", "replaced")):
        words = "; ".join(messages) or "its machine is replaced"
        return Change(Impact.DATA if lost else Impact.DOWN, "node", (name,), words + _pinned_note(pinned), fields)
    restarts, details = _engine_restart(name, steps, fields, warnings)
    details += dict.fromkeys(_features(steps))
    details += [words for (kind, step), words in DESCRIPTIONS.items() if operation.get((kind, name)) == step]
    words = "; ".join([*messages, *details])
    if lost:
        return Change(Impact.DATA, "node", (name,), words, fields)
    if any(message.startswith(UNHEALTHY_PREFIXES) for message in messages):
        return Change(Impact.DOWN, "node", (name,), words + _pinned_note(pinned), fields)
    if restarts or any(_RESTART.search(message) for message in impact_messages):
        return Change(Impact.RESTART, "node", (name,), words + _pinned_note(pinned), fields)
    if any(DRAIN in message.split("; ") for message in impact_messages):
        words += _pinned_note(pinned)
    if not words and not fields:
        words = "; ".join(_updates(steps))
    return Change(Impact.CHANGE, "node", (name,), words or "changed in place", fields) if words or fields else None


def _as_start(message: str, *, has_quorum: bool) -> str:
    """Rewrite the message about an unreachable node whose VM is powered off, if ``up`` can start that VM."""
    for action in (START_IF_OFF, START_WITH_QUORUM) if has_quorum else (START_IF_OFF,):
        _, found, later_steps = message.partition(action)
        if found:
            return f"its VM is powered off, and is started{later_steps}"
    return message


def _engine_restart(
    name: str, steps: Sequence[Step], fields: Sequence[Field], warnings: Sequence[str]
) -> tuple[bool, list[str]]:
    """Return whether a change of daemon.json restarts the node's engine, and the text that describes the restart."""
    if all(key in RELOADABLE for key in _daemon(fields)):
        return False, []
    if any((found := _NOT_RESTARTED.match(warning)) and found[1] == name for warning in warnings):
        return False, ["daemon.json changes, and its engine is not restarted"]
    if any(is_existing_host(step.new) for step in steps):  # the preview may have been unable to check the host
        return True, ["its engine restarts in rolling order, unless the host runs containers outside the swarm"]
    return True, ["its engine and all its containers restart, in rolling order"]


def _features(steps: Sequence[Step]) -> Iterable[str]:
    """Yield the descriptions of the steps on host features, in the order of the features."""
    for feature in FEATURES:
        for operation, text in feature.plan.items():
            found = [step for step in steps if BY_TYPE.get(step.kind) is feature and step.operation == operation]
            yield from (text.format_map(step.new or step.old) for step in found)


def _updates(steps: Iterable[Step]) -> Iterable[str]:
    """Yield a generic description of each update, with the names of the changed inputs."""
    for step in sorted(steps, key=lambda step: (step.kind, step.name)):
        keys = sorted({*step.keys} - STATE_ONLY_INPUTS)
        if step.operation == "update" and step.kind in PARTS and keys:
            yield f"{PARTS[step.kind]} will be updated ({', '.join(keys)})"


def _fields(steps: Iterable[Step]) -> Iterable[Field]:
    for step in steps:
        if step.operation in ("create", "delete"):
            continue
        if step.kind == MEMBER:
            yield from (f for f in changed(step.old, step.new) if f.path.partition(".")[0] in DECLARED)
        elif step.kind == VM:
            if step.new.get("startup"):
                yield from changed(_startup(step.old), _startup(step.new))
            if "usbs" in step.keys:
                yield from changed(_usb(step.old), _usb(step.new))
        elif feature := BY_TYPE.get(step.kind):
            shown = (f for f in changed(step.old, step.new) if f.path.startswith(feature.shown))
            yield from (replace(f, path=feature.shown_as.format_map(step.new) + f.path) for f in shown)
        elif step.kind == HOST_STATE:
            yield from changed(step.old.get("wanted") or {}, step.new.get("wanted") or {})
            yield from changed(_disk(step.old), _disk(step.new))


def _disk(host: Mapping[str, Any]) -> dict[str, Any]:
    """Return the data disk's size and mount point under their settings keys."""
    disk = host.get("disk") or {}
    return {"data": disk.get("size"), "dataMount": disk.get("mount")}


def _startup(machine: Mapping[str, Any]) -> dict[str, Any]:
    """Return a VM's startup options under their settings keys. The provider uses -1 for an option that is not set."""
    found, names = machine.get("startup") or {}, {"order": "order", "upDelay": "up", "downDelay": "down"}
    return {"startup": {key: found[option] for option, key in names.items() if found.get(option, -1) != -1}}


def _usb(machine: Mapping[str, Any]) -> dict[str, Any]:
    """Return a VM's USB devices by mapping name. A device that was added manually is listed by its address."""
    return {"usb": [device.get("mapping") or device.get("host") for device in machine.get("usbs") or []]}


def _daemon(fields: Iterable[Field]) -> Iterable[str]:
    """Return the keys of daemon.json that change."""
    return [field.path.split(".")[1] for field in fields if field.path.startswith("daemon.")]


def _pinned_note(pinned: Sequence[str]) -> str:
    return f". Services that are down meanwhile, because they can run only here: {', '.join(pinned)}" if pinned else ""
