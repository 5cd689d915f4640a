"""Read the result of the last ``up`` from the Pulumi stack's own outputs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import pulumi

from proxmox_swarm.providers.workarounds import own_state
from proxmox_swarm.state.outputs import StackOutputs


@dataclass(frozen=True)
class LastUp:
    """The cluster as the last ``up`` recorded it. A field is None if its value is unknown."""

    #: Whether the swarm exists.
    established: bool
    #: The names of the managed nodes.
    nodes: frozenset[str] | None = None
    #: The host names of the swarm's unmanaged nodes.
    undeclared: tuple[str, ...] = ()
    #: The declared datastore of each node that has one in the outputs.
    datastores: Mapping[str, str] | None = None
    #: The PCI and USB devices of each node that was declared with devices.
    devices: Mapping[str, dict[str, list[str]]] | None = None


async def last_up(established: bool | None = None) -> LastUp:
    """Return :func:`read_last_up`, for existing programs that await it."""
    return read_last_up(established)


def read_last_up(established: bool | None = None) -> LastUp:
    """Return the result of the last ``up``, and warn about its findings, such as a manual drain or an unmanaged node.

    Args:
        established: Whether the swarm exists, if the caller knows. The outputs are then not read.
    """
    if established is not None:
        return LastUp(established)
    outputs = StackOutputs(dict(own_state.outputs_sync()))
    nodes, undeclared = outputs.nodes.values(), outputs.undeclared
    for node in nodes:
        if node.detail:
            pulumi.log.warn(f"{node.name}: {node.detail} (at the end of the last `up`)")
    for other in undeclared:
        if not other.enrolled:
            name = f"{other.hostname} ({other.address}, id {other.node_id})"
            pulumi.log.warn(f"{name} is in the swarm but not managed by this stack")
    return LastUp(
        bool(outputs.cluster_id),
        frozenset(node.name for node in nodes) if nodes else None,
        tuple(other.hostname for other in undeclared),
        {node.name: node.datastore for node in nodes if node.datastore is not None} if nodes else None,
        {node.name: node.devices for node in nodes if node.devices is not None} if nodes else None,
    )
