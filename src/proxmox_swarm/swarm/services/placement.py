"""Determine which nodes can run a task of a service, and whether its tasks are spread evenly over them.

The rules are those of swarmkit's scheduler (manager/constraint/constraint.go, manager/scheduler/filter.go). Plugins,
generic resources and cluster volumes are ignored.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
BUILT_FOR = "its image is built for"
#: A number of tasks that no node ever reaches, used for "unlimited".
NO_LIMIT = 1 << 31


def placement_of(spec: Json) -> Json:
    """Return the placement section of a service spec."""
    return (spec.get("TaskTemplate") or {}).get("Placement") or {}


def constraints_of(spec: Json) -> list[str]:
    """Return a service's placement constraints."""
    return list(placement_of(spec).get("Constraints") or ())


def may_run(spec: Json, node: Json) -> bool:
    """Return whether the service's constraints and platforms allow the node, regardless of the node's state."""
    placement = placement_of(spec)
    return all(_matches(expression, node) for expression in placement.get("Constraints") or ()) and _supports_platform(
        placement.get("Platforms") or (), node
    )


def wrong_architecture(spec: Json, all_nodes: Iterable[Json]) -> str:
    """Describe the mismatch if the image supports none of the nodes that the constraints allow. Otherwise return ""."""
    placement = placement_of(spec)
    platforms = placement.get("Platforms") or ()
    allowed = [node for node in all_nodes if all(_matches(one, node) for one in placement.get("Constraints") or ())]
    if not allowed or any(_supports_platform(platforms, node) for node in allowed):
        return ""
    # A build's attestations are listed as images for the platform unknown/unknown.
    built = {f"{one.get('OS')}/{one.get('Architecture') or 'arm'}" for one in platforms} - {"unknown/unknown"}
    node_platforms = {f"{_value('node.platform.os', node)}/{_value('node.platform.arch', node)}" for node in allowed}
    return (
        f"{BUILT_FOR} {', '.join(sorted(built))}, and the nodes that may run it are {', '.join(sorted(node_platforms))}"
    )


def is_schedulable(spec: Json, node: Json) -> bool:
    """Return whether the scheduler could assign a new task of the service to the node, ignoring resources and ports."""
    return nodes.is_ready(node) and nodes.availability_of(node) == "active" and may_run(spec, node)


def room(spec: Json, node: Json, others: Sequence[Json]) -> int:
    """Return how many tasks of the service fit on a node. ``others`` are the node's unfinished tasks of other services."""
    template = spec.get("TaskTemplate") or {}
    limit = int(placement_of(spec).get("MaxReplicas") or NO_LIMIT)
    reserved = _reserved(template)
    capacity = (node.get("Description") or {}).get("Resources") or {}
    for key, need in reserved.items():
        free = int(capacity.get(key) or 0) - sum(_reserved(task.get("Spec") or {}).get(key, 0) for task in others)
        limit = min(limit, max(0, free // need))
    ports = {(p.get("Protocol"), p["PublishedPort"]) for p in _host_ports(spec.get("EndpointSpec") or {})}
    if ports:
        taken = {(p.get("Protocol"), p["PublishedPort"]) for t in others for p in _ports_of_task(t)}
        limit = 0 if ports & taken else min(limit, 1)
    return limit


def as_task(spec: Json) -> Json:
    """Return a future task of the service, with the fields that :func:`room` reads."""
    return {"Spec": spec.get("TaskTemplate"), "Status": {"PortStatus": spec.get("EndpointSpec")}}


def is_even(spec: Json, counts: Mapping[str, int], rooms: Mapping[str, int], eligible: Sequence[Json]) -> bool:
    """Return whether the tasks are spread so evenly that moving one would not improve the balance.

    ``counts`` is the number of the service's tasks by node id, and ``rooms`` the number that fits. As in the scheduler,
    placement preferences come first: they group the nodes by label value, and the groups are balanced before their nodes.
    """
    preferences = [
        p["Spread"]["SpreadDescriptor"] for p in placement_of(spec).get("Preferences") or () if "Spread" in p
    ]
    return _is_spread_evenly(preferences, counts, rooms, eligible)


def _is_spread_evenly(
    preferences: Sequence[str], counts: Mapping[str, int], rooms: Mapping[str, int], eligible: Sequence[Json]
) -> bool:
    if not preferences:
        return _is_balanced([(counts.get(node["ID"], 0), rooms[node["ID"]]) for node in eligible])
    groups: dict[str, list[Json]] = {}
    for node in eligible:
        groups.setdefault(_label(preferences[0], node), []).append(node)
    sums = [
        (sum(counts.get(n["ID"], 0) for n in group), sum(rooms[n["ID"]] for n in group)) for group in groups.values()
    ]
    return _is_balanced(sums) and all(
        _is_spread_evenly(preferences[1:], counts, rooms, group) for group in groups.values()
    )


def _is_balanced(places: Sequence[tuple[int, int]]) -> bool:
    """Return whether no node or group has at least two tasks more than another that has spare capacity."""
    return not any(high - low > 1 and low < space for high, _ in places for low, space in places)


def _matches(expression: str, node: Json) -> bool:
    key, operator, wanted = (part.strip() for part in re.split("(==|!=)", expression, maxsplit=1))
    wants_equal = operator == "=="
    if key.lower() == "node.ip":
        return _ip_matches(wanted, str((node.get("Status") or {}).get("Addr") or "")) == wants_equal
    actual = _value(key, node)
    if actual is None:
        return False  # the scheduler rejects unknown keys, with either operator
    return (actual.casefold() == wanted.casefold()) == wants_equal


def _value(key: str, node: Json) -> str | None:
    description: Mapping[str, Any] = node.get("Description") or {}
    simple: dict[str, Callable[[], str]] = {
        "node.id": lambda: str(node["ID"]),
        "node.hostname": lambda: nodes.hostname_of(node),
        "node.role": lambda: nodes.role_of(node),
        "node.platform.os": lambda: str((description.get("Platform") or {}).get("OS") or ""),
        "node.platform.arch": lambda: str((description.get("Platform") or {}).get("Architecture") or ""),
    }
    if key.lower() in simple:
        return simple[key.lower()]()
    if re.match(r"(node|engine)\.labels\..", key, re.IGNORECASE):
        return _label(key, node)
    return None


def _label(descriptor: str, node: Json) -> str:
    """Return a node's value for ``node.labels.x`` or ``engine.labels.x``. Label names are case-sensitive."""
    scope, _, name = descriptor.partition(".labels.")
    if scope.lower() == "node":
        return nodes.labels_of(node).get(name, "")
    engine = (node.get("Description") or {}).get("Engine") or {}
    return str((engine.get("Labels") or {}).get(name, ""))


def _ip_matches(wanted: str, actual: str) -> bool | None:
    try:
        network = ip_network(wanted, strict=False)
        return ip_address(actual) in network if actual else False
    except ValueError:
        return None  # equals neither True nor False: rejected with either operator


def _supports_platform(accepted: Sequence[Json], node: Json) -> bool:
    actual = (node.get("Description") or {}).get("Platform") or {}

    def matches(platform: Json) -> bool:
        architecture = platform.get("Architecture") or ""
        system = platform.get("OS") or ""
        return (
            not architecture
            or _normalize_architecture(architecture) == _normalize_architecture(actual.get("Architecture") or "")
        ) and (not system or system == actual.get("OS"))

    return not accepted or any(matches(platform) for platform in accepted)


def _normalize_architecture(architecture: str) -> str:
    return _ARCHITECTURES.get(architecture, architecture)


def _reserved(template: Json) -> Counter[str]:
    reserved = (template.get("Resources") or {}).get("Reservations") or {}
    return Counter({key: int(reserved[key]) for key in ("NanoCPUs", "MemoryBytes") if reserved.get(key)})


def _host_ports(endpoint: Json) -> list[Json]:
    return [p for p in endpoint.get("Ports") or () if p.get("PublishMode") == "host" and p.get("PublishedPort")]


def _ports_of_task(task: Json) -> list[Json]:
    return _host_ports((task.get("Status") or {}).get("PortStatus") or {})
