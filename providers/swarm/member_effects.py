"""The effects of a change to a member."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Any, Protocol

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.plural import form
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.engine.nodes import NAME_LABEL
from proxmox_swarm.swarm.quorum.majority import Quorum, can_pause, can_remove

REFUSED = "refused until it is reachable"
#: The actions for a VM. A member's properties do not show whether its VM is powered off. With several managers, ``up``
#: reads the swarm before it starts a VM, and fails there without a quorum.
START_IF_OFF = f"its VM is started if it is powered off; otherwise {REFUSED}"
START_WITH_QUORUM = f"its VM is started if it is powered off and the swarm has a quorum; otherwise {REFUSED}"
#: The action that ``up`` takes for each verdict.
VERDICTS = {
    "left": "rejoins",
    "rebuilt": "joins, and the node of its old machine is removed",
    "removed": "rejoins",
    "foreign": "refused until it leaves that swarm or is removed from the settings",
    "locked": "unlocked with the key from the other managers",
    "pending": "waits, then rejoins",
    "error": "waits, then rejoins",
    "not_ready": "waits until it is ready",
    "unreachable": REFUSED,
    "drifted": "restored as declared",
}
#: The name that a preview shows for each key of `Member.hardware`.
HARDWARE = {
    "cpu": "CPUs",
    "cpu_type": "CPU type",
    "memory": "memory",
    "boot": "boot disk",
    "gateways": "gateway",
    "mtus": "MTU",
    "pci": "PCI devices",
}
AVAILABILITY = {"active": "activate", "pause": "pause", "drain": "drain"}


class Rule(Protocol):
    """A function that returns why a manager may not be taken out of a quorum, or None if it may."""

    def __call__(self, quorum: Quorum, *, reachable: bool) -> str | None:
        """See :mod:`proxmox_swarm.swarm.quorum.majority`."""


def member_effects(
    olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str] = (), *, same_node: bool | None = None
) -> Iterator[Effect]:
    """Yield the effects of taking a member from the properties ``olds`` to ``news``.

    ``offline`` names the managers that the last refresh found unreachable. ``same_node`` is whether a host with a new
    key is still the recorded node, or None if that is unknown.
    """
    effect = partial(Effect, "node", news["node"])
    if is_unknown(news.get("machine")) or olds.get("machine") != news.get("machine"):
        yield effect(Impact.DOWN, _replacement_steps(olds, news, offline))
        return
    verdict = str(olds.get("verdict") or "ok")
    if is_rekeyed(olds, news):
        joins = f"joins as a new {news['role']}, and its old node is removed"
        outcome = {True: "stays the same node", False: joins, None: f"if it was reinstalled, it {joins}"}[same_node]
        yield effect(Impact.CHANGE if same_node else Impact.DOWN, f"has a new host key; {outcome}", Topic.REKEYED)
    elif verdict != "ok":
        text = f"{verdict} ({olds.get('detail') or 'no detail'}): {_action(verdict, olds, news)}"
        topic = {"drifted": Topic.DRIFT, "unreachable": Topic.UNREACHABLE}.get(verdict, Topic.OTHER)
        yield effect(Impact.CHANGE if verdict == "drifted" else Impact.DOWN, text, topic)
    if changed := _hardware(olds.get("hardware"), news.get("hardware")):
        quorum = _quorum_note(olds, news, offline, can_pause)
        yield effect(Impact.RESTART, f"drain, power cycle ({', '.join(changed)}), activate{quorum}")
    steps = []
    # Compare with the last declared values, so that drift does not hide what this plan changes.
    before = {**olds, **(olds.get("declared") or {})} if verdict != "ok" else olds
    if before.get("role") != news.get("role"):
        steps.append("promote" if news.get("role") == "manager" else "demote")
    if before.get("availability") != news.get("availability"):
        steps.append(AVAILABILITY.get(str(news.get("availability")), "set availability"))
    steps += _labels(before.get("labels"), news.get("labels"))
    steps += _rules(olds.get("label_rules"), news.get("label_rules"))
    if steps:
        drains = before.get("availability") != news.get("availability") == "drain"
        yield effect(Impact.CHANGE, "; ".join(steps), Topic.DRAIN if drains else Topic.OTHER)
    if news.get("name_label") and not olds.get("name_label"):
        yield effect(Impact.CHANGE, f"gets the label {NAME_LABEL}; nothing restarts", Topic.UPDATE)


def is_rekeyed(olds: Mapping[str, Any], news: Mapping[str, Any]) -> bool:
    """Return whether an existing host is declared with a new key, as it is after a reinstallation."""
    return bool(news.get("shared")) and olds.get("host_key") != news["host_key"]


def _action(verdict: str, olds: Mapping[str, Any], news: Mapping[str, Any]) -> str:
    """Return the action that ``up`` takes for a member whose verdict is not ok."""
    if verdict != "unreachable" or not news.get("proxmox") or olds.get("leaderless"):
        return VERDICTS.get(verdict, "repaired")
    managers = news.get("managers")
    return START_IF_OFF if isinstance(managers, list) and len(managers) == 1 else START_WITH_QUORUM


def _replacement_steps(olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str]) -> str:
    demote = "demote, " if olds.get("role") == "manager" else ""
    margin = _quorum_note(olds, news, offline, can_remove)
    return f"drain, {demote}leave; its machine is replaced; joins as {news.get('role')}{margin}"


def _quorum_note(olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str], rule: Rule) -> str:
    """Describe the quorum without this manager and the offline managers. ``rule`` decides whether the step is refused."""
    listed = news.get("managers")
    managers = [manager["node"] for manager in listed] if isinstance(listed, list) else []
    if olds.get("role") != "manager" or not managers:
        return ""
    others = [name for name in managers if name in offline and name != news["node"]]
    reachable = len(managers) - len(others)
    text = f"; meanwhile {Quorum(len(managers), reachable - 1)}"
    if others and news["node"] not in offline and rule(Quorum(len(managers), reachable), reachable=True) is not None:
        text += f": refused until {', '.join(others)} {form(others, 'is', 'are')} online again"
    return text


def _hardware(before: object, after: object) -> list[str]:
    """Return the names of the hardware changes that need a power cycle."""
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    return [HARDWARE[key] for key in HARDWARE if old.get(key) != new.get(key)]


def _labels(before: object, after: object) -> list[str]:
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    added = [f"{key}={value}" for key, value in sorted(new.items()) if old.get(key) != value]
    removed = [f"without {key}" for key in sorted(old) if key not in new]
    return [f"labels: {', '.join(added + removed)}"] if added or removed else []


def _rules(before: object, after: object) -> list[str]:
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    changed = [label for label in sorted(new) if old.get(label) != new[label]]
    return [f"new or changed label rules: {', '.join(changed)}"] if changed else []
