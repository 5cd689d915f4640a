"""Combine the steps of a node's resources (machine, disks, host settings, membership) into one change."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.components.features import BY_TYPE, FEATURES
from proxmox_swarm.host.state import RELOADABLE
from proxmox_swarm.plan import machines
from proxmox_swarm.plan.model import Change, Field, Impact, Step
from proxmox_swarm.state import Kind

#: The description of an operation on these resource types. High availability is created and deleted together with its
#: node, unless the setting itself changes.
DESCRIPTIONS: Mapping[tuple[str, str], str] = {
    (Kind.VM_FIREWALL, "create"): "the firewall rules are also applied to its VM in Proxmox VE",
    (Kind.VM_FIREWALL, "update"): "its VM's firewall in Proxmox VE is updated",
    (Kind.VM_FIREWALL, "delete"): "its VM's firewall in Proxmox VE is removed",
    (Kind.HA, "create"): "high availability is enabled: the VM starts on another host if its host fails",
    (Kind.HA, "update"): "its high availability settings are updated",
    (Kind.HA, "delete"): "high availability is disabled: the VM stays down if its host fails",
}
#: The display names of a node's resource types.
PARTS: Mapping[str, str] = {
    Kind.VM: "VM",
    Kind.HOST_STATE: "host settings",
    **{kind: feature.title for kind, feature in BY_TYPE.items()},
}
#: The inputs of a Member that users declare. The other inputs are derived from other nodes.
DECLARED = ("role", "availability", "labels", "hardware", "address")


def of_node(
    name: str,
    steps: Sequence[Step],
    effects: Sequence[Effect],
    pinned: Callable[[], Sequence[str]] = tuple,
    *,
    has_quorum: bool = True,
) -> Change | None:
    """Return the change to a node, or None if nothing changes. Its impact is the worst of its steps and ``effects``.

    ``pinned`` returns the sentences about the services that the node's drain stops.
    """
    own = {step.kind: step for step in steps if step.name == name}
    machine, member = own.get(Kind.VM), own.get(Kind.MEMBER)
    effects = _current(effects, machine, member, has_quorum=has_quorum)
    fields = tuple(_fields(steps))
    if machine and machine.operation == "delete":
        disk = " and its data disk" if any(s.kind == Kind.VM and s.name != name for s in steps) else ""
        words = f"leaves the swarm; its VM{disk} {'are' if disk else 'is'} deleted, with all volumes"
        effects, fields = [Effect("node", name, Impact.DATA, words)], ()
    elif member and member.operation == "delete" and member.on_existing_host:
        effects = [Effect("node", name, Impact.DOWN, "is drained and leaves the swarm; the host keeps its data")]
    elif machine and machine.operation == "replace":
        effects.insert(0, Effect("node", name, Impact.DOWN, f"rebuilt because {machines.rebuild_reason(machine)}"))
    elif member and member.operation == "create":
        return _joining(member, machine, effects)
    else:
        if machine and machine.operation == "create":
            effects = [effect for effect in effects if effect.topic is not Topic.UNREACHABLE]
            effects.insert(0, Effect("node", name, Impact.DOWN, "rebuilt because its VM no longer exists"))
        if not _about(effects, Topic.NO_RESTART):
            effects += _engine_restart(name, steps, fields)
        details = [*dict.fromkeys(_features(steps))]
        details += [text for (kind, op), text in DESCRIPTIONS.items() if kind in own and own[kind].operation == op]
        if not effects and not details and not fields:
            details += _updates(steps)
        effects += [Effect("node", name, Impact.CHANGE, text) for text in details]
        shown = {field.path for field in fields}
        updated = (step for step in steps if (step.kind, step.operation) == (Kind.VM, "update"))
        fields += tuple(field for step in updated for field in machines.fields_of(step, name, shown))
    if not effects and not fields:
        return None
    change = _combined(name, effects, fields)
    if (change.impact <= Impact.RESTART or _about(effects, Topic.DRAIN)) and (notes := pinned()):
        return replace(change, words=". ".join([change.words, *notes]))
    return change


def _about(effects: Iterable[Effect], topic: Topic) -> list[Effect]:
    return [effect for effect in effects if effect.topic is topic]


def _combined(name: str, effects: Sequence[Effect], fields: Sequence[Field] = ()) -> Change:
    return Change(
        min((effect.impact for effect in effects), default=Impact.CHANGE),
        "node",
        (name,),
        "; ".join(dict.fromkeys(effect.text for effect in effects)) or "changed in place",
        tuple(dict.fromkeys([*fields, *(field for effect in effects for field in effect.fields)])),
    )


def _current(effects: Sequence[Effect], machine: Step | None, member: Step | None, *, has_quorum: bool) -> list[Effect]:
    """Return the effects without those that another effect or a step explains."""
    outdated = {Topic.UNREAD} if _about(effects, Topic.UNREACHABLE) else set()
    if _about(effects, Topic.REKEYED) or (machine and machine.operation == "replace"):
        outdated |= {Topic.UNREAD, Topic.UNREACHABLE}
    if not member or member.operation != "create":
        outdated.add(Topic.TAKEOVER)
    found = [effect for effect in effects if effect.topic not in outdated]
    # With several managers, `up` reads the swarm before it starts a VM, and fails there without a quorum.
    if machine and member and "started" in machine.keys and (has_quorum or len(member.new.get("managers", ())) == 1):
        started = Effect("node", machine.name, Impact.CHANGE, "its VM is powered off, and is started")
        return [started if effect.topic is Topic.UNREACHABLE else effect for effect in found]
    return found


def _joining(member: Step, machine: Step | None, effects: Sequence[Effect]) -> Change:
    """Return the change to a node whose membership is not in the state."""
    taken = _about(effects, Topic.TAKEOVER)
    others = [effect for effect in effects if effect not in taken]
    impact, joins = Impact.NEW, f"joins as {member.new.get('role')}"
    if member.on_existing_host:
        words = [f"existing host {member.new.get('address')}", *([] if taken else [joins])]
    elif machine and member.new.get("adopted"):
        impact = Impact.CHANGE
        words = [f"taken over with its existing VM {machine.new.get('vmId')}", f"{joins} unless it is in the swarm"]
        words = [f"its existing VM {machine.new.get('vmId')} is imported"] if taken else words
    elif machine and machine.operation == "create":
        words, others = ["created", joins], [effect for effect in others if effect.impact < Impact.CHANGE]
    else:
        words = [] if taken else [joins]
    # What a new node gets, such as SSH keys and a firewall, is not a change in place.
    others = [replace(effect, impact=impact) if effect.impact is Impact.CHANGE else effect for effect in others]
    return _combined(member.name, [*taken, *(Effect("node", member.name, impact, text) for text in words), *others])


def _engine_restart(name: str, steps: Sequence[Step], fields: Sequence[Field]) -> list[Effect]:
    """Return the restart of the node's engine, if a change of daemon.json needs one."""
    if all(key in RELOADABLE for key in _daemon(fields)):
        return []
    words = "its engine and all its containers restart, in rolling order"
    if any(step.on_existing_host for step in steps):  # the preview may have been unable to check the host
        words = "its engine restarts in rolling order, unless the host runs containers outside the swarm"
    return [Effect("node", name, Impact.RESTART, words)]


def _features(steps: Sequence[Step]) -> Iterable[str]:
    """Yield the descriptions of the steps on host features, in the order of the features."""
    for feature in FEATURES:
        for operation, text in feature.plan.items():
            found = [step for step in steps if BY_TYPE.get(step.kind) is feature and step.operation == operation]
            yield from (text.format_map(step.new or step.old) for step in found)


def _updates(steps: Iterable[Step]) -> Iterable[str]:
    """Yield a generic description of each update, with the names of the changed inputs."""
    for step in sorted(steps, key=lambda step: (step.kind, step.name)):
        keys = sorted({*step.keys} - machines.STATE_ONLY_INPUTS)
        if step.operation == "update" and step.kind in PARTS and keys:
            yield f"{PARTS[step.kind]} will be updated ({', '.join(keys)})"


def _fields(steps: Iterable[Step]) -> Iterable[Field]:
    for step in steps:
        if step.operation in ("create", "delete"):
            continue
        if step.kind == Kind.MEMBER:
            yield from (f for f in changed(step.old, step.new) if f.path.partition(".")[0] in DECLARED)
        elif feature := BY_TYPE.get(step.kind):
            shown = (f for f in changed(step.old, step.new) if f.path.startswith(feature.shown))
            yield from (replace(f, path=feature.shown_as.format_map(step.new) + f.path) for f in shown)
        elif step.kind == Kind.HOST_STATE:
            yield from changed(step.old.get("wanted") or {}, step.new.get("wanted") or {})
            yield from changed(_disk(step.old), _disk(step.new))


def _disk(host: Mapping[str, Any]) -> dict[str, Any]:
    """Return the data disk's size and mount point under their settings keys."""
    disk = host.get("disk") or {}
    return {"data": disk.get("size"), "dataMount": disk.get("mount")}


def _daemon(fields: Iterable[Field]) -> Iterable[str]:
    """Return the keys of daemon.json that change."""
    return [field.path.split(".")[1] for field in fields if field.path.startswith("daemon.")]
