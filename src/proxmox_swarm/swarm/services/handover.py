"""Free the ports, data and subnets that a new service or network takes over, just before it needs them.

The callers specify which objects may be changed; see :mod:`proxmox_swarm.compose.succession`. Every step reads the swarm
first, so it is safe to repeat, and safe to run while Pulumi changes the same object.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.objects import network_users, networks
from proxmox_swarm.swarm.services import digests
from proxmox_swarm.swarm.services.one_writer import Writer

TIMEOUT = 90.0
#: Seconds to find a manager when reporting which services are down.
REPORT_TIMEOUT = 10.0

Say = Callable[[str], None]


def prepare_service(swarm: Swarm, name: str, predecessors: Json, say: Say, timeout: float = TIMEOUT) -> None:
    """Prepare for a service: delete its ``removed`` predecessors, and unpublish the ``ports`` of the others.

    A predecessor that is a running job gets ``timeout`` seconds to end. Raises SwarmError.
    """
    deadline = swarm.deadline(max(timeout, TIMEOUT))
    writer = Writer(swarm.manager(deadline).engine, deadline, say)
    for old, resource in sorted((predecessors.get("removed") or {}).items()):
        if _remove(writer, old):
            say(f"removed service {old}: {name} takes over its {resource}")
    for holder, ports in sorted((predecessors.get("ports") or {}).items()):
        if _unpublish(writer, holder, ports):
            say(f"{form(ports, 'port')} {', '.join(ports)} {form(ports, 'moves', 'move')} from {holder} to {name}")
        _wait_for_release(writer.engine, holder, ports, writer.deadline)


def prepare_network(swarm: Swarm, name: str, predecessors: Mapping[str, Json], say: Say) -> None:
    """Prepare for a network by removing the networks whose subnets it takes over.

    Each predecessor has its ``id`` and the attached ``services`` that may be removed. Raises NetworkInUse before removing
    anything if a predecessor has other users; SwarmError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine
    retry_until(lambda: network_users.require_only(engine, predecessors, swarm.managers, swarm.access), deadline)
    writer = Writer(engine, deadline, say)
    for old, entry in sorted(predecessors.items()):
        network = retry_until(partial(network_users.find, engine, entry["id"]), writer.deadline)
        if network is None:
            continue
        attached = retry_until(partial(network_users.services_on, engine, network), writer.deadline)
        removed = [live for one in attached if one in (entry.get("services") or ()) and (live := _remove(writer, one))]
        for live in removed:
            writer.wait_for_removed(live)
            say(f"stopped service {live.name}: it is attached to network {old}")
        networks.remove(swarm, entry["id"])
        say(f"removed network {old}: {name} takes over its subnet")


def down_services(swarm: Swarm, names: Collection[str], *, missing: Collection[str] = ()) -> list[str]:
    """Return the services in ``names`` that should run but have no running task, and those in ``missing`` that do not exist.

    Raises SwarmError.
    """
    engine = swarm.manager(swarm.deadline(REPORT_TIMEOUT)).engine
    snapshot = Snapshot.read(engine, Scope.named(*names, *missing))
    running = {task.service_id for task in snapshot.tasks if task.is_running}
    is_healthy = {one.name: one.id in running or one.spec.is_job or not one.spec.replicas for one in snapshot.services}
    return sorted({name for name in names if not is_healthy.get(name)} | ({*missing} - is_healthy.keys()))


def _find(engine: EngineApi, name: str) -> Service | None:
    """Return the service with exactly this name, or None. The engine's lookup also matches the prefix of an id."""
    found = none_if_missing(lambda: engine.service(name))
    return found if found is not None and found.name == name else None


def _remove(writer: Writer, name: str) -> Service | None:
    if (live := retry_until(partial(_find, writer.engine, name), writer.deadline)) is not None:
        none_if_missing(partial(digests.remember_if_ran, writer.engine, live, writer.deadline))
        writer.remove(live)
    return live


def _unpublish(writer: Writer, name: str, ports: Collection[str]) -> bool:
    def without_ports(live: Service) -> ServiceSpec | None:
        moving = [port for port in live.spec.ports if str(port) in ports]
        return live.spec.without_ports(moving) if moving else None

    live = retry_until(partial(_find, writer.engine, name), writer.deadline)
    if live is None or without_ports(live) is None:
        return False
    none_if_missing(partial(writer.update, live.id, without_ports))
    return True


def _wait_for_release(engine: EngineApi, name: str, ports: Collection[str], deadline: Deadline) -> None:
    """Wait until the engine has released a service's ports.

    The conflict check also covers allocated ports, which lag behind the spec (swarmkit controlapi, checkPortConflicts).
    """
    while live := retry_until(lambda: _find(engine, name), deadline):
        if not any(str(port) in ports for port in live.allocated_ports):
            return
        if deadline.over:
            raise SwarmError(
                f"releasing {form(ports, 'port')} {', '.join(ports)} of service {name}",
                target=engine.where,
                cause=f"timed out waiting for the engine to release the {form(ports, 'port')}",
                hint=f"Run `up` again; `docker service inspect {name}` on a manager shows its ports.",
            )
        deadline.clock.sleep(0.2)
