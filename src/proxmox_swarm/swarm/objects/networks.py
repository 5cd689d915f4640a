"""Overlay networks: created, adopted where one exists already, removed when nothing uses them any more.

The engine cannot change a network: it is replaced.
"""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import node_names, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.engine.tasks import is_on_node
from proxmox_swarm.swarm.objects import network_spec, network_users
from proxmox_swarm.swarm.objects.network_spec import Fields
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

TIMEOUT = 90.0
#: For tasks to end that are on a network which is to go: containers get ten seconds unless their service says otherwise.
ENDING = 60.0
#: For Pulumi to delete the services on a network that it replaces, one after the other.
DELETING = 300.0


def make(swarm: Swarm, name: str, fields: Fields) -> str:
    """Have the network; its id. One that is there is taken over if it is as declared.

    Another one of that name is replaced if it is ours, or the ingress network, which every swarm is born with, and nobody
    uses it. Raises SwarmError where it is not, or where engines are too old to encrypt; NoManager, EngineError.
    """
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine

    def once() -> str:
        if fields["encrypted"]:
            _require_encryption(engine, name)
        found = _find(engine, name, ingress=fields["ingress"])
        if found is not None:
            difference = network_spec.differences(fields, network_spec.read(found))
            if not difference and found["Name"] == name:
                return str(found["Id"])
            if not fields["ingress"] and NAME_LABEL not in (found.get("Labels") or {}):
                raise SwarmError(
                    f"creating network {name}",
                    target=engine.where,
                    cause=f"one that this stack does not manage exists, with {difference}",
                    hint=f"Declare it as it is, or remove it with `docker network rm {name}`. Then run `up` again.",
                )
            _remove(engine, found, swarm.managers, swarm.access)
        return engine.make("networks", network_spec.written(name, fields))

    return persist(once, limit)


def observe(swarm: Swarm, name: str, fields: Fields) -> tuple[str, Fields] | None:
    """Id and fields of the network, which the swarm has under this name; ("", fields) where it has none.

    None when no manager answers.
    """
    limit = swarm.deadline(20)
    try:
        engine = swarm.manager(limit).engine
        found = persist(lambda: _find(engine, name), limit)
    except OperationError:
        return None
    if found is None:
        return "", fields
    return str(found["Id"]), network_spec.as_declared(fields, network_spec.read(found))


def remove(swarm: Swarm, network_id: str, *, wait_for_services: bool = False) -> None:
    """Remove a network, once the tasks on it have ended that are about to.

    ``wait_for_services``: the services on it are being deleted. Raises SwarmError naming who uses it; NoManager, EngineError.
    """
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine

    def once() -> None:
        found = next((network for network in _of_swarm(engine) if network["Id"] == network_id), None)
        if found is not None:
            while wait_for_services and network_users.services_on(engine, found) and not limit.over:
                limit.clock.sleep(1)
            _remove(engine, found, swarm.managers, swarm.access)

    if wait_for_services:
        limit = swarm.deadline(DELETING)
    persist(once, limit)


def _of_swarm(engine: EngineApi) -> list[Json]:
    return [network for network in engine.listing("networks") if network["Scope"] == "swarm"]


def _find(engine: EngineApi, name: str, *, ingress: bool = False) -> Json | None:
    """The swarm's network of that name; or its ingress network, there is one only, whatever its name."""
    listed = _of_swarm(engine)
    return next((network for network in listed if network["Name"] == name or (ingress and network["Ingress"])), None)


def _remove(engine: EngineApi, network: Json, hosts: Sequence[Target], access: Access) -> None:
    """Remove it, and wait until the manager no longer lists it: its name is in use until then."""
    name, network_id = network["Name"], network["Id"]
    limit = Deadline.after(ENDING, access.clock)
    removed = False
    while any(one["Id"] == network_id for one in _of_swarm(engine)) and not (removed and limit.over):
        if users := network_users.services_on(engine, network):
            raise _in_use(engine, name, f"service{'s' if len(users) > 1 else ''} {', '.join(users)}")
        ending = _tasks_on(engine, network_id)
        if not removed and (not ending or limit.over):
            try:
                none_if_missing(lambda: engine.remove("networks", network_id))
                removed = True
                continue
            except EngineError as error:
                if "in use" not in error.message and "active endpoints" not in error.message:
                    raise
                if containers := network_users.containers_on(engine, network_id, hosts, access):
                    raise network_users.NetworkInUse(name, containers, target=engine.where) from error
                if limit.over:
                    raise _in_use(
                        engine, name, f"containers on {', '.join(sorted(set(ending))) or 'a node'}"
                    ) from error
        limit.clock.sleep(0.2)


def _in_use(engine: EngineApi, name: str, by: str) -> SwarmError:
    return network_users.NetworkInUse(name, [by], target=engine.where)


def _tasks_on(engine: EngineApi, network_id: str) -> list[str]:
    """The nodes, by host name, with a task that is still on the network; nodes that are down do not say."""
    up = {node["ID"]: nodes.hostname_of(node) for node in engine.nodes() if nodes.state_of(node) != "down"}
    return [
        up[task["NodeID"]]
        for task in engine.tasks({})
        if task.get("NodeID") in up
        and is_on_node(task)
        and any(one["Network"]["ID"] == network_id for one in task.get("NetworksAttachments") or [])
    ]


def _require_encryption(engine: EngineApi, name: str) -> None:
    everyone = engine.nodes()
    names = node_names.by_id(everyone)
    versions = {names[node["ID"]]: node["Description"]["Engine"]["EngineVersion"] for node in everyone}
    old = network_spec.too_old_to_encrypt(versions.values())
    if old:
        where = ", ".join(f"{host} ({version})" for host, version in sorted(versions.items()) if version in old)
        raise SwarmError(
            f"creating encrypted network {name}",
            cause=f"engines older than {network_spec.FLOOR} are vulnerable through it (CVE-2026-92542): {where}",
            hint="Give these nodes a newer engine, or declare the network without `encrypted`.",
        )
