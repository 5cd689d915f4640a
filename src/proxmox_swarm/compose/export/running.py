"""Read the running services of a swarm, and group them into stacks."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.drift import live_fields
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

#: A service's or a network's fields: see :mod:`service_spec` and :mod:`network_spec`.
Fields = dict[str, Any]


@dataclass(frozen=True)
class Running:
    """A swarm's services and networks, each by name. Services also refer to their networks by name."""

    services: Mapping[str, Fields]
    networks: Mapping[str, Fields]

    def stacks(self, names: Sequence[str], under: str = "") -> dict[str, list[str]]:
        """Return the selected services, grouped by the Docker stack that they will be imported into.

        Each name may be a stack or a service. ``under`` puts all services into that one stack. Raises SwarmError.
        """
        found: dict[str, dict[str, None]] = {}
        for name in names:
            of_stack = [service for service, fields in self.services.items() if stack_of(fields) == name]
            if not of_stack and name not in self.services:
                raise _unknown_name_error(name, self)
            for service in of_stack or [name]:
                if "image" not in self.services[service]:
                    raise SwarmError(
                        f"importing {service}", cause="the service runs a plugin or another runtime, not containers"
                    )
                stack = under or stack_of(self.services[service]) or service.partition("_")[0]
                if stack == service and not under:
                    raise _no_stack_error(service)
                found.setdefault(stack, {})[service] = None
        return {stack: sorted(services) for stack, services in found.items()}


def read_running(swarm: Swarm) -> Running:
    """Read all services and networks. Raises NoManager, EngineError."""
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    return retry_until(lambda: _running(engine), deadline)


def stack_of(fields: Mapping[str, Any]) -> str:
    """Return the Docker stack that a service or network belongs to, or "" if it was created manually."""
    return str((fields.get("labels") or {}).get(STACK) or "")


def _running(engine: EngineApi) -> Running:
    listed = {network.id: network for network in engine.networks()}
    swarm = engine.swarm_inspect()
    services = {}
    for service in engine.services():
        fields = live_fields(service.spec)
        if joined := fields.get("networks"):
            fields["networks"] = {_name(engine, listed, target): rest for target, rest in joined.items()}
        services[fields["name"]] = fields
    networks = {
        network.name: _explicit_fields(network, swarm) for network in listed.values() if network.is_swarm_scoped
    }
    return Running(dict(sorted(services.items())), networks)


def _name(engine: EngineApi, listed: Mapping[str, Network], target: str) -> str:
    """Return a network's name. Built-in networks such as `host` are listed with a different id than services use."""
    if target in listed:
        return listed[target].name
    found = none_if_missing(lambda: engine.network(target))
    return found.name if found else target


def _explicit_fields(network: Network, swarm: SwarmInfo) -> Fields:
    """Return a network's explicit settings, without those that the engine chose, such as a subnet from the pool."""
    fields = network_spec.read(network)
    pools = [ipaddress.ip_network(pool) for pool in swarm.address_pool]
    chosen = {subnet for subnet in fields["subnets"] if _is_of_pool(subnet, pools, swarm.subnet_size or 24)}
    subnets = {subnet: gateway for subnet, gateway in fields["subnets"].items() if subnet not in chosen}
    first = {subnet: str(next(ipaddress.ip_network(subnet).hosts())) for subnet in subnets}
    own = {subnet: "" if gateway == first[subnet] else gateway for subnet, gateway in subnets.items()}
    return network_spec.as_declared({**fields, "subnets": own, "options": {}}, {**fields, "subnets": own})


def _is_of_pool(subnet: str, pools: Sequence[Any], size: int) -> bool:
    found = ipaddress.ip_network(subnet)
    return found.prefixlen == size and any(found.version == pool.version and found.subnet_of(pool) for pool in pools)


def _unknown_name_error(name: str, running: Running) -> SwarmError:
    stacks = sorted({stack for fields in running.services.values() if (stack := stack_of(fields))})
    standalone = sorted(service for service, fields in running.services.items() if not stack_of(fields))
    return SwarmError(
        f"importing {name}",
        cause="the swarm has no stack or service with this name",
        hint=f"Stacks: {', '.join(stacks) or 'none'}. Services outside of a stack: {', '.join(standalone) or 'none'}.",
    )


def _no_stack_error(service: str) -> SwarmError:
    return SwarmError(
        f"importing {service}",
        cause="the service does not belong to a Docker stack",
        hint="Choose a stack for it with --as STACK.",
    )
