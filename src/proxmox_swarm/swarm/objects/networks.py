"""Create, adopt and remove overlay networks.

The engine cannot update a network, so any change replaces it.
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import node_names
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.objects import network_spec, network_users
from proxmox_swarm.swarm.objects.network_spec import Fields
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

TIMEOUT = 90.0
#: Seconds to wait for the tasks on a network to stop before it is removed. The default stop grace period is 10 s.
TASK_EXIT_TIMEOUT = 60.0
#: Seconds to wait for Pulumi to delete the services on a network that it replaces. It deletes them one at a time.
SERVICE_REMOVAL_TIMEOUT = 300.0


def make(swarm: Swarm, name: str, fields: Fields) -> str:
    """Create a network and return its id. An existing network that matches the declaration is adopted.

    An existing network that differs is replaced if it is unused and is either managed or the swarm's ingress network.
    Raises SwarmError if it cannot be replaced, or if an engine is too old for encryption; NoManager, EngineError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> str:
        if fields["encrypted"]:
            _require_encryption(engine, name)
        found = _find(engine, name, ingress=fields["ingress"])
        if found is not None:
            difference = network_spec.differences(fields, network_spec.read(found))
            if not difference and found.name == name:
                return found.id
            if not fields["ingress"] and NAME_LABEL not in found.labels:
                raise SwarmError(
                    f"creating network {name}",
                    target=engine.where,
                    cause=f"an unmanaged network with this name exists, with {difference}",
                    hint=f"Change the declaration to match it, or remove it with `docker network rm {name}`. "
                    "Then run `up` again.",
                )
            _remove(engine, found, swarm.managers, swarm.access)
        return engine.make("networks", network_spec.request_body(name, fields))

    return retry_until(attempt, deadline)


def observe(swarm: Swarm, name: str, fields: Fields) -> tuple[str, Fields] | None:
    """Return the id and the live fields of the network with this name.

    Return ``("", fields)`` if the network does not exist, and None if no manager responds.
    """
    deadline = swarm.deadline(20)
    try:
        engine = swarm.manager(deadline).engine
        found = retry_until(lambda: _find(engine, name), deadline)
    except OperationError:
        return None
    if found is None:
        return "", fields
    return found.id, network_spec.as_declared(fields, network_spec.read(found))


def remove(swarm: Swarm, network_id: str, *, wait_for_services: bool = False) -> None:
    """Remove a network after its remaining tasks have stopped.

    With ``wait_for_services``, first wait for the services on the network to be deleted.
    Raises SwarmError with the network's users if it is still in use; NoManager, EngineError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> None:
        found = next((network for network in _swarm_networks(engine) if network.id == network_id), None)
        if found is not None:
            while wait_for_services and network_users.services_on(engine, found) and not deadline.over:
                deadline.clock.sleep(1)
            _remove(engine, found, swarm.managers, swarm.access)

    if wait_for_services:
        deadline = swarm.deadline(SERVICE_REMOVAL_TIMEOUT)
    retry_until(attempt, deadline)


def _swarm_networks(engine: EngineApi) -> list[Network]:
    return [network for network in engine.networks() if network.is_swarm_scoped]


def _find(engine: EngineApi, name: str, *, ingress: bool = False) -> Network | None:
    """Return the swarm network with this name, or None. With ``ingress``, match the ingress network by any name."""
    listed = _swarm_networks(engine)
    return next((network for network in listed if network.name == name or (ingress and network.is_ingress)), None)


def _remove(engine: EngineApi, network: Network, hosts: Sequence[Target], access: Access) -> None:
    """Remove a network and wait until the manager no longer lists it. Its name cannot be reused before that."""
    name, network_id = network.name, network.id
    deadline = Deadline.after(TASK_EXIT_TIMEOUT, access.clock)
    removed = False
    while any(one.id == network_id for one in _swarm_networks(engine)) and not (removed and deadline.over):
        if not removed:
            if users := network_users.services_on(engine, network):
                raise _in_use_error(engine, name, f"{form(users, 'service')} {', '.join(users)}")
            busy_nodes = _await_tasks(engine, network_id, deadline)
            try:
                none_if_missing(lambda: engine.remove("networks", network_id))
                removed = True
                continue
            except EngineError as error:
                if "in use" not in error.message and "active endpoints" not in error.message:
                    raise
                if containers := network_users.containers_on(engine, network_id, hosts, access):
                    raise network_users.NetworkInUse(name, containers, target=engine.where) from error
                if deadline.over:
                    raise _in_use_error(
                        engine, name, f"containers on {', '.join(sorted(set(busy_nodes))) or 'a node'}"
                    ) from error
        deadline.clock.sleep(0.2)


def _in_use_error(engine: EngineApi, name: str, user: str) -> SwarmError:
    return network_users.NetworkInUse(name, [user], target=engine.where)


def _await_tasks(engine: EngineApi, network_id: str, deadline: Deadline) -> list[str]:
    """Wait for the tasks on a network to exit. Return the host names of the nodes that still have one, unless down."""
    filters: dict[str, list[str]] = {}
    while True:
        up = {node.id: node.hostname for node in engine.nodes() if not node.is_down}
        tasks = [t for t in engine.tasks(filters) if t.node_id in up and t.is_on_node and network_id in t.network_ids]
        if not tasks or deadline.over:
            return [up[task.node_id] for task in tasks]
        filters = {"id": [task.id for task in tasks]}
        deadline.clock.sleep(0.2)


def _require_encryption(engine: EngineApi, name: str) -> None:
    all_nodes = engine.nodes()
    names = node_names.by_id(all_nodes)
    versions = {names[node.id]: node.engine_version for node in all_nodes}
    old = network_spec.too_old_to_encrypt(versions.values())
    if old:
        affected = ", ".join(f"{host} ({version})" for host, version in sorted(versions.items()) if version in old)
        raise SwarmError(
            f"creating encrypted network {name}",
            cause=f"encrypted networks expose engines older than {network_spec.MIN_ENCRYPTION_VERSION} "
            f"to CVE-2026-92542: {affected}",
            hint="Upgrade Docker Engine on these nodes, or declare the network without `encrypted`.",
        )
