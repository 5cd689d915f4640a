"""Find the services and standalone containers that prevent the removal of a network."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.object_views import Network


class NetworkInUse(SwarmError):
    """A network cannot be removed because it is in use. ``users`` describes the services and containers on it."""

    def __init__(self, network: str, users: Sequence[str], *, target: str = "") -> None:
        self.network, self.users = network, tuple(users)
        super().__init__(
            f"removing network {network}",
            target=target,
            cause=f"the network is in use by {', '.join(users)}",
            hint="Disconnect or remove everything that uses the network, then run `up` again.",
        )


def find(engine: EngineApi, network_id: str) -> Network | None:
    """Return the network with this id, or None if it does not exist."""
    return next((network for network in engine.networks() if network.id == network_id), None)


def require_only(engine: EngineApi, going: Mapping[str, Json], hosts: Sequence[Target], access: Access) -> None:
    """Raise NetworkInUse if one of the networks has an unexpected user.

    ``going`` maps each network's name to its ``id`` and to the ``services`` that may be attached to it.
    """
    for name, entry in sorted(going.items()):
        if (network := find(engine, entry["id"])) is None:
            continue
        others = [f"service {one}" for one in services_on(engine, network) if one not in (entry.get("services") or ())]
        if users := [*others, *containers_on(engine, entry["id"], hosts, access)]:
            raise NetworkInUse(name, users)


def services_on(engine: EngineApi, network: Network) -> list[str]:
    """Return the services that make the engine refuse to remove a network (swarmkit manager/controlapi/network.go)."""
    return sorted(
        service.name
        for service in engine.services()
        if {network.id, network.name} & {*service.spec.networks} or (network.is_ingress and service.spec.uses_ingress)
    )


def containers_on(engine: EngineApi, network_id: str, hosts: Sequence[Target], access: Access) -> list[str]:
    """Describe the standalone containers on a network, each with its node.

    A container is given by name if its node is in ``hosts``, and otherwise by id. The managers keep an attachment task
    for each such container, but list these tasks only on request (moby daemon/cluster/tasks.go).
    """
    tasks = [
        task
        for task in engine.tasks({"runtime": ["attachment"]})
        if not task.has_ended and network_id in task.network_ids
    ]
    by_id = {node.id: node for node in engine.nodes()} if tasks else {}
    found = []
    for task in tasks:
        container, node = task.container_id, by_id.get(task.node_id)
        name = container[:12]
        if node and node.is_ready and (host := nodes.target_of(node, hosts)):
            with suppress(OperationError):
                name = access.engine(host).network(network_id).container_name(container) or name
        found.append(f"container {name} on {node.hostname if node else task.node_id}")
    return sorted(found)
