"""What keeps a network from being removed: services, and containers that were started by hand."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.tasks import ENDED, state_of


class NetworkInUse(SwarmError):
    """``users`` are services and containers, in words."""

    def __init__(self, network: str, users: Sequence[str], *, target: str = "") -> None:
        self.network, self.users = network, tuple(users)
        super().__init__(
            f"removing network {network}",
            target=target,
            cause=f"it is in use by {', '.join(users)}",
            hint="Disconnect or remove them, then run `up` again.",
        )


def find(engine: EngineApi, network_id: str) -> Json | None:
    """The network with this id."""
    return next((network for network in engine.listing("networks") if network["Id"] == network_id), None)


def require_only(engine: EngineApi, going: Mapping[str, Json], hosts: Sequence[Target], access: Access) -> None:
    """Raise NetworkInUse if a network, given by name with its ``id``, has other users than its ``services``."""
    for name, held in sorted(going.items()):
        if (network := find(engine, held["id"])) is None:
            continue
        others = [f"service {one}" for one in services_on(engine, network) if one not in (held.get("services") or ())]
        if users := [*others, *containers_on(engine, held["id"], hosts, access)]:
            raise NetworkInUse(name, users)


def services_on(engine: EngineApi, network: Json) -> list[str]:
    """The services that the engine would refuse for (swarmkit manager/controlapi/network.go)."""
    found = []
    for service in engine.services():
        spec = service["Spec"]
        joined = spec["TaskTemplate"].get("Networks") or spec.get("Networks") or []
        ports = (spec.get("EndpointSpec") or {}).get("Ports") or []
        if any(one["Target"] in (network["Id"], network["Name"]) for one in joined) or (
            network.get("Ingress") and any(port.get("PublishMode", "ingress") == "ingress" for port in ports)
        ):
            found.append(spec["Name"])
    return sorted(found)


def containers_on(engine: EngineApi, network_id: str, hosts: Sequence[Target], access: Access) -> list[str]:
    """The containers that belong to no service, each with its node; by name if that node is among ``hosts``, or else by id.

    The managers have a task for each, which is listed only on request (moby daemon/cluster/tasks.go).
    """
    tasks = [
        task
        for task in engine.tasks({"runtime": ["attachment"]})
        if state_of(task) not in ENDED
        and any(one["Network"]["ID"] == network_id for one in task.get("NetworksAttachments") or ())
    ]
    by_id = {node["ID"]: node for node in engine.nodes()} if tasks else {}
    found = []
    for task in tasks:
        container, node = task["Spec"]["NetworkAttachmentSpec"]["ContainerID"], by_id.get(task["NodeID"])
        name = container[:12]
        if node and nodes.state_of(node) == "ready" and (host := nodes.target_of(node, hosts)):
            with suppress(OperationError, KeyError):
                name = access.engine(host).look("networks", network_id)["Containers"][container]["Name"]
        found.append(f"container {name} on {nodes.hostname_of(node) if node else task['NodeID']}")
    return sorted(found)
