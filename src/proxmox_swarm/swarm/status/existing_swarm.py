"""Read an existing swarm from one of its managers, to generate the settings that import it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.membership import manual_drain

READ_TIMEOUT = 30.0


@dataclass(frozen=True)
class FoundNode:
    """One node of an existing swarm. ``address`` is its advertise address."""

    name: str
    address: str
    role: str
    availability: str
    labels: Mapping[str, str]
    state: str
    engine_labels: Mapping[str, str] = field(default_factory=dict)
    drained_manually: bool = False


@dataclass(frozen=True)
class FoundSwarm:
    """An existing swarm: its init options, its autolock setting, and its nodes sorted by name."""

    cluster_id: str
    address_pool: tuple[str, ...]
    subnet_size: int
    data_path_port: int
    autolock: bool
    nodes: tuple[FoundNode, ...]


def read_swarm(manager: Target, *, access: Access = SSH) -> FoundSwarm:
    """Read the swarm from a manager. Raises SwarmError if the node is not a manager, EngineError, HostError."""
    deadline = Deadline.after(READ_TIMEOUT, access.clock)
    engine = access.engine(manager)
    local = engine.info()
    if local.state != "active" or not local.control:
        raise SwarmError(
            "reading the swarm",
            target=str(manager),
            cause=f"the node is not a working manager: {local.state} {local.error}".strip(),
            hint=f"Use the address of a manager: {', '.join(local.managers) or '`docker info` on any node lists them'}.",
        )
    swarm = retry_until(engine.swarm_inspect, deadline)
    found = [
        FoundNode(
            name=node.hostname,
            address=node.address,
            role=node.role,
            availability=node.availability,
            labels={
                key: value
                for key, value in sorted(homes.without_own_labels(node.labels).items())
                if key != manual_drain.LABEL
            },
            state=node.state,
            engine_labels=node.engine_labels,
            drained_manually=manual_drain.reason_of(node) is not None,
        )
        for node in retry_until(engine.nodes, deadline)
    ]
    return FoundSwarm(
        cluster_id=swarm.id,
        address_pool=swarm.address_pool,
        subnet_size=swarm.subnet_size or 24,
        data_path_port=swarm.data_path_port,
        autolock=swarm.autolock,
        nodes=tuple(sorted(found, key=lambda node: node.name)),
    )
