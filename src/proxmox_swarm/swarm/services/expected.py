"""Compare the declared services with the services in the swarm."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.swarm.engine.service_view import Mode, Service
from proxmox_swarm.swarm.services.rollout import lifetime
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus


@dataclass(frozen=True)
class ExpectedService:
    """A declared service.

    ``replicas`` is None unless the service is replicated and the declaration controls the number of replicas.
    ``deployed`` is true if an `up` has created the service, and ``kept_running`` if its tasks were running afterwards.
    """

    name: str
    stack: str
    mode: Mode = "replicated"
    replicas: int | None = None
    deployed: bool = True
    kept_running: bool = False


def with_history(services: Sequence[Service], expected: Sequence[ExpectedService]) -> list[Service]:
    """Return the live services, marking as long-running those whose tasks kept running after their deployment."""
    ran = {service.name for service in expected if service.kept_running}
    return [lifetime.as_long_running(service) if service.name in ran else service for service in services]


def compare(found: Sequence[ServiceStatus], expected: Sequence[ExpectedService]) -> tuple[ServiceStatus, ...]:
    """Return the status of all live and missing services, by name. An undeclared service keeps its status as it is."""
    by_name = {status.name: status for status in found}
    for service in expected:
        live = by_name.get(service.name)
        by_name[service.name] = _missing(service) if live is None else _compare_service(live, service)
    return tuple(by_name[name] for name in sorted(by_name))


def _missing(service: ExpectedService) -> ServiceStatus:
    reason = "it is declared but missing from the swarm" if service.deployed else "it is declared but not deployed yet"
    wanted = 1 if service.replicas is None else service.replicas
    return ServiceStatus("", service.name, service.mode, 0, wanted, 0, False, reason, needs_up=True)


def _compare_service(live: ServiceStatus, service: ExpectedService) -> ServiceStatus:
    if live.mode != service.mode and service.replicas:
        return replace(live, healthy=False, reason=f"its mode is {live.mode}, declared {service.mode}", needs_up=True)
    if live.mode == "replicated" and service.replicas is not None and live.wanted != service.replicas:
        scaled = f"scaled to {live.wanted}, declared {service.replicas}"
        if live.wanted > service.replicas:
            return replace(live, note="; ".join(filter(None, (scaled, live.note))))
        reason = "; ".join(filter(None, (scaled, live.reason)))
        return replace(live, wanted=service.replicas, healthy=False, reason=reason, needs_up=True)
    # `up` does not restart an externally scaled service, because its scheduler decides when it runs.
    restarts = service.replicas is not None or live.mode == "global"
    return replace(live, needs_up=True) if live.stopped and live.exited and restarts else live
