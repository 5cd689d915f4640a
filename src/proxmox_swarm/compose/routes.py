"""Read the Traefik labels of services, and find the names that conflict.

Traefik drops a router or middleware that two services define differently, and merges the tasks of two services that
define the same Traefik service (traefik pkg/provider/configuration.go, Merge).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import combinations

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services import interruption

_LABEL = re.compile(r"traefik\.(http|tcp|udp)\.(router|service|middleware)s\.([^.]+)\.(.+)", re.IGNORECASE)


def is_routed(spec: ServiceSpec) -> bool:
    """Return whether a service asks Traefik for requests."""
    return spec.labels.get("traefik.enable", "").lower() == "true"


def with_start_first(spec: ServiceSpec) -> ServiceSpec:
    """Return a stateless service behind Traefik with the update order start-first, unless it declares an order."""
    needs_node = spec.host_ports or spec.template.max_per_node or "host" in spec.networks
    if not is_routed(spec) or spec.is_job or needs_node or interruption.writes_data(spec):
        return spec
    return spec.starting_first()


def examine(
    declared: Mapping[str, ServiceSpec], deployed: Mapping[str, ServiceSpec], masks: Iterable[Callable[[str], str]]
) -> list[Finding]:
    """Return the conflicts, with the ``masks`` for secrets applied. One that is already deployed is only a warning."""
    existing = list(conflicts(deployed))
    found = [conflict.blocking_if(conflict not in existing) for conflict in conflicts(declared)]
    for mask in masks:
        found = [conflict.masked(mask) for conflict in found]
    return found


def conflicts(services: Mapping[str, ServiceSpec]) -> Iterator[Finding]:
    """Yield the names that two services on one network both define. Another network may have another Traefik."""
    defined: dict[tuple[str, str, str], dict[str, dict[str, str]]] = defaultdict(lambda: defaultdict(dict))
    for service, spec in sorted(services.items()):
        for label, value in spec.labels.items() if is_routed(spec) and spec.replicas else ():
            if found := _LABEL.fullmatch(label):
                defined[found[1].lower(), found[2].lower(), found[3]][service][found[4].lower()] = value
    fix = f"Give each its own name; see {manual.page('deploy#run-a-staging-copy')}"
    for (_, kind, name), options in defined.items():
        for first, second in combinations(options, 2):
            if set(services[first].networks).isdisjoint(services[second].networks):
                continue
            both = f"{first} and {second} both define the Traefik {kind} {name}"
            if options[first] != options[second]:
                yield Finding.refusal(f"{both}, with different options, so Traefik would drop it for both. {fix}")
            elif kind == "service" and services[first].stack != services[second].stack:
                yield Finding.note(f"{both}, so each gets requests that are meant for the other. {fix}")
