"""Describe the change of a member for ``pulumi preview``."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Protocol

from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.quorum.majority import Quorum, can_pause, can_remove

#: What a verdict leads to.
VERDICTS = {
    "left": "rejoins",
    "rebuilt": "joins, and the old machine's node is removed",
    "removed": "rejoins",
    "foreign": "refused until it leaves that swarm or is removed from the settings",
    "locked": "unlocked with the key that the other managers have",
    "pending": "waits, then rejoins",
    "error": "waits, then rejoins",
    "not_ready": "waits until it is ready",
    "unreachable": "refused until it answers",
    "drifted": "restored as declared",
}
#: What `Member.hardware` holds.
HARDWARE = {
    "cpu": "processors",
    "cpu_type": "CPU type",
    "memory": "memory",
    "boot": "boot disk",
    "gateways": "gateway",
    "mtus": "MTU",
    "pci": "PCI devices",
}
AVAILABILITY = {"active": "activate", "pause": "pause", "drain": "drain"}


class Rule(Protocol):
    """Why a manager may not be taken out of such a quorum, None where it may."""

    def __call__(self, quorum: Quorum, *, reachable: bool) -> str | None:
        """See :mod:`proxmox_swarm.swarm.quorum.majority`."""


def of_member(olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str] = ()) -> str:
    """The steps that take a member from ``olds`` to ``news`` (resource properties); empty when there are none.

    ``offline`` names the managers that the last refresh found unreachable.
    """
    if is_unknown(news.get("machine")) or olds.get("machine") != news.get("machine"):
        return _replaced(olds, news, offline)
    verdict = str(olds.get("verdict") or "ok")
    steps = []
    if verdict != "ok":
        steps.append(f"{verdict} ({olds.get('detail') or 'no detail'}): {VERDICTS.get(verdict, 'repaired')}")
    if changed := _hardware(olds.get("hardware"), news.get("hardware")):
        steps.append(f"drain, power cycle ({', '.join(changed)}), activate{_margin(olds, news, offline, can_pause)}")
    # What was declared, where drift hides it, is what this plan changes.
    before = {**olds, **(olds.get("declared") or {})} if verdict != "ok" else olds
    if before.get("role") != news.get("role"):
        steps.append("promote" if news.get("role") == "manager" else "demote")
    if before.get("availability") != news.get("availability"):
        steps.append(AVAILABILITY.get(str(news.get("availability")), "set availability"))
    steps += _labels(before.get("labels"), news.get("labels"))
    steps += _rules(olds.get("label_rules"), news.get("label_rules"))
    return "; ".join(steps)


def _replaced(olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str]) -> str:
    demote = "demote, " if olds.get("role") == "manager" else ""
    margin = _margin(olds, news, offline, can_remove)
    return f"drain, {demote}leave; its machine is replaced; joins as {news.get('role')}{margin}"


def _margin(olds: Mapping[str, Any], news: Mapping[str, Any], offline: Collection[str], rule: Rule) -> str:
    """Describe the quorum without this manager and the offline ones. ``rule`` decides whether that is refused."""
    listed = news.get("managers")
    managers = [manager["node"] for manager in listed] if isinstance(listed, list) else []
    if olds.get("role") != "manager" or not managers:
        return ""
    others = [name for name in managers if name in offline and name != news["node"]]
    here = len(managers) - len(others)
    words = f"; meanwhile {Quorum(len(managers), here - 1)}"
    if others and news["node"] not in offline and rule(Quorum(len(managers), here), reachable=True) is not None:
        words += f": refused until {', '.join(others)} {'is' if len(others) == 1 else 'are'} back"
    return words


def _hardware(before: object, after: object) -> list[str]:
    """Name the hardware changes that need a power cycle."""
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    return [HARDWARE[key] for key in HARDWARE if old.get(key) != new.get(key)]


def _labels(before: object, after: object) -> list[str]:
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    added = [f"{key}={value}" for key, value in sorted(new.items()) if old.get(key) != value]
    gone = [f"without {key}" for key in sorted(old) if key not in new]
    return [f"labels: {', '.join(added + gone)}"] if added or gone else []


def _rules(before: object, after: object) -> list[str]:
    old, new = plain(before) or {}, plain(after) or {}
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):  # not known yet
        return []
    changed = [label for label in sorted(new) if old.get(label) != new[label]]
    return [f"new or changed label rules: {', '.join(changed)}"] if changed else []
