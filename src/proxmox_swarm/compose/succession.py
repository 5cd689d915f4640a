"""Find the deployed services and networks that occupy a port, data, capacity or a subnet that a declared one needs.

Pulumi creates and updates resources before it deletes any, so the successor has to free these itself; see
:mod:`proxmox_swarm.swarm.services.handover`. Pure functions.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.compose.capacity import DeclaredNode, conflicts
from proxmox_swarm.compose.capacity.demand import demand_of
from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import Port, ServiceSpec
from proxmox_swarm.swarm.objects.network_spec import Fields


@dataclass(frozen=True)
class Objects:
    """Service specs and network fields by name, either the deployed or the declared ones."""

    services: Mapping[str, ServiceSpec] = field(default_factory=dict)
    networks: Mapping[str, Fields] = field(default_factory=dict)

    def spec_of(self, service: str) -> ServiceSpec:
        """Return a service's spec, or an empty spec if there is no such service."""
        return self.services.get(service, ServiceSpec({}))


def of_services(deployed: Objects, declared: Objects, nodes: Sequence[DeclaredNode] = ()) -> dict[str, Json]:
    """Return the predecessors of each declared service that has any.

    ``removed`` maps services that are no longer declared to what they occupy: "port", "data" or "reservation". ``ports``
    maps services that remain declared to the ports that they release.
    """
    undeclared = {name: spec for name, spec in deployed.services.items() if name not in declared.services}
    released: dict[str, list[tuple[str, Port]]] = {}
    for name, spec in deployed.services.items():
        for port in sorted({*spec.fixed_ports} - {*declared.spec_of(name).fixed_ports}, key=str):
            released.setdefault(port.number, []).append((name, port))
    crowding = _crowding(undeclared, declared, nodes)
    found = {}
    for name, spec in declared.services.items():
        reserves_more = _reserves(spec) and _demand(spec) != _demand(deployed.spec_of(name))
        removed = dict.fromkeys(crowding if reserves_more else (), "reservation")
        removed |= {
            other: "data"
            for other, old in undeclared.items()
            if shared_data.is_shared(old, spec) and not shared_data.is_shared(old, deployed.spec_of(name))
        }
        ports: dict[str, list[str]] = {}
        for number in sorted({port.number for port in spec.fixed_ports}):
            for other, port in released.get(number, ()):
                if other in undeclared:
                    removed[other] = "port"
                elif other != name:
                    ports.setdefault(other, []).append(str(port))
        if removed or ports:
            found[name] = {"removed": removed, "ports": ports}
    return found


def of_networks(deployed: Objects, declared: Objects, going: Collection[str]) -> dict[str, list[str]]:
    """Return, for each declared network, the other networks in ``going`` (to be removed) that overlap its subnets."""
    found = {
        name: [old for old in sorted(going) if old != name and _overlap(deployed.networks[old], fields)]
        for name, fields in declared.networks.items()
    }
    return {name: olds for name, olds in found.items() if olds}


def _crowding(undeclared: Mapping[str, ServiceSpec], declared: Objects, nodes: Sequence[DeclaredNode]) -> list[str]:
    """Return the undeclared services that reserve resources, if they do not fit on the nodes with the declared ones."""
    reserving = {name: spec for name, spec in undeclared.items() if _reserves(spec)}
    if not reserving or not nodes:
        return []
    demands = [
        demand_of(name, spec, nodes) for name, spec in {**reserving, **declared.services}.items() if _reserves(spec)
    ]
    placeable = [demand for demand in demands if frozenset() not in demand.tasks]
    return sorted(reserving) if conflicts.reservations(placeable, nodes) else []


def _reserves(spec: ServiceSpec) -> bool:
    """Return whether the tasks reserve resources. Jobs count as reserving nothing, because their tasks end."""
    return not spec.is_job and any(spec.template.reservations)


def _demand(spec: ServiceSpec) -> tuple[object, ...]:
    return spec.template.reservations, spec.mode, spec.replicas, spec.constraints


def _overlap(one: Fields, other: Fields) -> bool:
    try:
        return any(
            ipaddress.ip_network(first, strict=False).overlaps(ipaddress.ip_network(second, strict=False))
            for first in one["subnets"]
            for second in other["subnets"]
        )
    except ValueError:  # The engine will reject the new network, so no old network needs to be removed for it.
        return False
