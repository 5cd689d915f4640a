"""What stood at the end of the last ``up``: the stack asks its own last outputs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import pulumi
import pulumi.runtime


@dataclass(frozen=True)
class LastUp:
    """Whether there was a cluster, and the names of its nodes; None where unknown. ``undeclared`` are others in it."""

    established: bool
    nodes: frozenset[str] | None = None
    undeclared: tuple[str, ...] = ()
    #: The datastore that each node was declared on, as far as it was noted.
    datastores: Mapping[str, str] | None = None
    #: The PCI and USB devices of each node that was declared with any.
    devices: Mapping[str, dict[str, list[str]]] | None = None


async def last_up(established: bool | None = None) -> LastUp:
    """What the last ``up`` ended with, unless it is said whether there is a cluster.

    What else it found, such as a manual drain or a node that is not managed by this stack, becomes a warning.
    """
    if established is not None:
        return LastUp(established)
    name = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    # Not a StackReference: that is a resource, and every change of an output would show as its drift in a refresh.
    outputs = (await pulumi.runtime.invoke_async("pulumi:pulumi:readStackOutputs", {"name": name})).get("outputs") or {}
    for node in outputs.get("nodes") or []:
        if detail := node.get("detail"):
            pulumi.log.warn(f"{node['name']}: {detail} (at the end of the last `up`)")
    for node in outputs.get("undeclared") or []:
        name = f"{node['hostname']} ({node['address']}, id {node['id']})"
        if "enrolled" not in node:
            pulumi.log.warn(f"{name} is in the swarm but not managed by this stack")
    nodes = outputs.get("nodes")
    return LastUp(
        bool(outputs.get("clusterId")),
        nodes and frozenset(node["name"] for node in nodes),
        tuple(node["hostname"] for node in outputs.get("undeclared") or []),
        nodes and {node["name"]: node["datastore"] for node in nodes if "datastore" in node},
        nodes and {node["name"]: node["devices"] for node in nodes if "devices" in node},
    )
