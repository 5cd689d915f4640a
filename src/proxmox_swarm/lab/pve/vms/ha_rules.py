"""Where HA puts its machines: which rules go together, and which hosts they leave. As PVE::HA::Rules and its plugins.

Rules that keep machines together (positive affinity) are not among them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from typing import Any

Rule = Mapping[str, Any]
NODE, RESOURCE = "node-affinity", "resource-affinity"
#: The priority of hosts that a rule does not name, where it is not strict.
OTHERS = -1


def resources_of(rule: Rule) -> set[str]:
    """The machines that a rule is for."""
    return set(rule["resources"].split(","))


def priorities(rule: Rule) -> dict[str, int]:
    """The hosts that a rule names, each with its priority."""
    named = (entry.partition(":") for entry in rule["nodes"].split(","))
    return {host: int(priority or 0) for host, _, priority in named}


def in_force(rules: Mapping[str, Rule], kind: str) -> dict[str, Rule]:
    """Those of a kind that are not disabled."""
    return {name: rule for name, rule in rules.items() if rule["type"] == kind and not rule.get("disable")}


def objections(rules: Mapping[str, Rule], hosts: Collection[str]) -> dict[str, list[str]]:
    """By rule, why it cannot be kept together with the others."""
    found: dict[str, list[str]] = defaultdict(list)
    by_host, apart = in_force(rules, NODE), in_force(rules, RESOURCE)
    used = Counter(sid for rule in by_host.values() for sid in resources_of(rule))
    for name, rule in by_host.items():
        found[name] += [
            f"resource '{sid}' is already used in another node affinity rule"
            for sid in sorted(resources_of(rule))
            if used[sid] > 1
        ]
    for name, rule in apart.items():
        wanted = resources_of(rule)
        if len(wanted) < 2:
            found[name].append("rule is ineffective as there are less than two resources")
        if len(wanted) > len(hosts):
            found[name].append("rule defines more resources than available nodes")
        shared = {other: one for other, one in by_host.items() if resources_of(one) & wanted}
        if any(len(set(priorities(one).values())) > 1 for one in shared.values()):
            found[name].append("resources are in node affinity rules with multiple priorities")
            for other in shared:
                found[other].append(
                    "resources are in a resource affinity rule and cannot be in a node affinity rule with multiple priorities"
                )
        allowed = {host for one in shared.values() for host in priorities(one)}
        if len(allowed) < len({sid for one in shared.values() for sid in resources_of(one) & wanted}):
            found[name].append("two or more resources are restricted to less nodes than available to the resources")
            for other in shared:
                found[other].append(
                    "at least one resource is in a negative resource affinity rule and this rule would restrict these to less"
                    " nodes than available to the resources"
                )
    return {name: texts for name, texts in found.items() if texts}


def preferred(rules: Mapping[str, Rule], sid: str, placed: Mapping[str, str], online: Collection[str]) -> list[str]:
    """The hosts that a machine may be on now, of the highest priority that is online, the least used first.

    ``placed`` has every machine under HA with its host.
    """
    wanted = dict.fromkeys(online, 0)
    for rule in in_force(rules, NODE).values():
        if sid in resources_of(rule):
            named = priorities(rule)
            wanted = {host: named.get(host, OTHERS) for host in online if host in named or not rule.get("strict")}
    best = {host for host, priority in wanted.items() if priority == max(wanted.values())}
    for rule in in_force(rules, RESOURCE).values():
        if sid in resources_of(rule):
            best -= {placed[other] for other in resources_of(rule) - {sid} if other in placed}
    load = Counter(placed.values())
    return sorted(best, key=lambda host: (load[host], host))
