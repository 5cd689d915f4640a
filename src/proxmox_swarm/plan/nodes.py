"""Combine the steps of a node's resources (machine, disks, host settings, membership) into one change."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from proxmox_swarm.components.features import BY_TYPE, FEATURES
from proxmox_swarm.host.public_keys import PREFIX
from proxmox_swarm.host.state import RELOADABLE
from proxmox_swarm.plan.fields import changed
from proxmox_swarm.plan.model import Change, Field, Impact
from proxmox_swarm.runner.resource_steps import is_existing_host
from proxmox_swarm.runner.state import MEMBER, OURS, VM

HOST_STATE = f"{OURS}HostState"
VM_FIREWALL = f"{OURS}VmFirewall"
#: Nothing is said of it: it comes and goes with its node, or with that one's firewall.
HA = "proxmoxve:index/haresource:Haresource"
#: What a step on these means for the node.
MEANING = {
    (VM_FIREWALL, "create"): "its VM gets the firewall's rules in Proxmox VE, too",
    (VM_FIREWALL, "update"): "its VM's firewall in Proxmox VE is updated",
    (VM_FIREWALL, "delete"): "its VM has no firewall in Proxmox VE any more",
    (HA, "create"): "starts on another host from now on if its own dies",
    (HA, "update"): "other settings of its high availability",
    (HA, "delete"): "stays down from now on if its host dies",
}
#: What the parts of a node are called.
PARTS = {VM: "VM", HOST_STATE: "host settings", **{kind: feature.title for kind, feature in BY_TYPE.items()}}
#: Inputs whose update changes only Pulumi's state.
RECORDS = {"deleteUnreferencedDisksOnDestroy", "purgeOnDestroy"}
#: Verdicts on a member that does no work: how what is said of it begins.
AILING = (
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
#: What of a member is declared by people; the rest follows from other nodes.
DECLARED = ("role", "availability", "labels", "hardware", "address")
#: The program's warning for an existing host whose dockerd is left running.
_NOT_RESTARTED = re.compile(r"(\S+): docker\.daemon's .* at the next restart of dockerd\b")


@dataclass(frozen=True)
class Step:
    """One step of a preview."""

    operation: str
    kind: str
    name: str
    old: Mapping[str, Any]
    new: Mapping[str, Any]
    #: the inputs that the provider found changed, also those whose values Pulumi hides
    keys: tuple[str, ...] = ()


def of_node(
    name: str, steps: Sequence[Step], said: Sequence[str], pinned: Sequence[str], warnings: Sequence[str] = ()
) -> Change | None:
    """The change to a node, or None.

    ``said`` is what the providers say of it, and ``pinned`` names the services that run nowhere else. ``warnings`` are
    those of the whole preview.
    """
    operation = {(step.kind, step.name): step.operation for step in steps}
    machine, member = operation.get((VM, name)), operation.get((MEMBER, name))
    fields = tuple(_fields(steps))
    if any(words.startswith("unreachable (") for words in said):
        said = [words for words in said if not words.startswith("host settings not read")]  # it has the same cause
    # A key's comment is free text, and must not decide the impact.
    ours = [words for words in said if not words.startswith(PREFIX)]
    lost = any("LOST" in words for words in ours)
    if machine == "delete":
        gone = " and its data disk" if operation.get((VM, f"{name}-data")) == "delete" else ""
        words = f"leaves the swarm; its machine{gone} {'are' if gone else 'is'} deleted, with the volumes there"
        return Change(Impact.DATA, "node", (name,), words + _down(pinned))
    if machine == "create" and member == "create":
        role = next(step.new.get("role") for step in steps if step.kind == MEMBER)
        return Change(Impact.NEW, "node", (name,), f"created; joins as {role}")
    membership = next((step for step in steps if step.kind == MEMBER), None)
    if membership is not None and is_existing_host(membership.new or membership.old):
        if member == "create":
            words = f"existing host {membership.new.get('address')}; joins as {membership.new.get('role')}"
            return Change(Impact.NEW, "node", (name,), "; ".join([words, *said]))
        if member == "delete":
            words = "is drained and leaves the swarm; the host keeps its data"
            return Change(Impact.DOWN, "node", (name,), words + _down(pinned))
    if machine is not None and machine.endswith(("replace", "replacement", "replaced")):
        words = "; ".join(said) or "its machine is replaced"
        return Change(Impact.DATA if lost else Impact.DOWN, "node", (name,), words + _down(pinned), fields)
    restarts, also = _engine_restart(name, steps, fields, warnings)
    also += dict.fromkeys(_features(steps))
    also += [words for (kind, step), words in MEANING.items() if operation.get((kind, name)) == step]
    words = "; ".join([*said, *also])
    if lost:
        return Change(Impact.DATA, "node", (name,), words, fields)
    if any(one.startswith(AILING) for one in said):
        return Change(Impact.DOWN, "node", (name,), words + _down(pinned), fields)
    if restarts or any("power cycle" in one or "drain" in one for one in ours):
        return Change(Impact.RESTART, "node", (name,), words + _down(pinned), fields)
    if not words and not fields:
        words = "; ".join(_updates(steps))
    return Change(Impact.CHANGE, "node", (name,), words or "changed in place", fields) if words or fields else None


def _engine_restart(
    name: str, steps: Sequence[Step], fields: Sequence[Field], warnings: Sequence[str]
) -> tuple[bool, list[str]]:
    """Whether a change of daemon.json restarts the node's engine, and what to say of it."""
    if all(key in RELOADABLE for key in _daemon(fields)):
        return False, []
    if any((found := _NOT_RESTARTED.match(warning)) and found[1] == name for warning in warnings):
        return False, ["daemon.json changes, and its engine is not restarted"]
    if any(is_existing_host(step.new) for step in steps):  # a preview may not have reached it
        return True, ["its engine restarts in its turn, unless the host has containers of its own"]
    return True, ["its engine restarts, with all containers on it, in its turn"]


def _features(steps: Sequence[Step]) -> Iterable[str]:
    """What the steps on host features mean, in the order of the features."""
    for feature in FEATURES:
        for operation, text in feature.plan.items():
            found = [step for step in steps if BY_TYPE.get(step.kind) is feature and step.operation == operation]
            yield from (text.format_map(step.new or step.old) for step in found)


def _updates(steps: Iterable[Step]) -> Iterable[str]:
    """The updates without a specific description, with their changed inputs."""
    for step in sorted(steps, key=lambda one: (one.kind, one.name)):
        keys = sorted({*step.keys} - RECORDS)
        if step.operation == "update" and step.kind in PARTS and keys:
            yield f"{PARTS[step.kind]} updated ({', '.join(keys)})"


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
    """The data disk, as settings call it."""
    disk = host.get("disk") or {}
    return {"data": disk.get("size"), "dataMount": disk.get("mount")}


def _startup(machine: Mapping[str, Any]) -> dict[str, Any]:
    """As settings call it. The provider has -1 for what is not set."""
    found, names = machine.get("startup") or {}, {"order": "order", "upDelay": "up", "downDelay": "down"}
    return {"startup": {ours: found[theirs] for theirs, ours in names.items() if found.get(theirs, -1) != -1}}


def _usb(machine: Mapping[str, Any]) -> dict[str, Any]:
    """The USB devices, as the settings name them. A device that was added by hand has an address instead."""
    return {"usb": [device.get("mapping") or device.get("host") for device in machine.get("usbs") or []]}


def _daemon(fields: Iterable[Field]) -> Iterable[str]:
    """The keys of daemon.json that change."""
    return [field.path.split(".")[1] for field in fields if field.path.startswith("daemon.")]


def _down(pinned: Sequence[str]) -> str:
    return f". Down meanwhile, as they run nowhere else: {', '.join(pinned)}" if pinned else ""
