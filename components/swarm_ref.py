"""``SwarmRef``: the swarm that workloads are put into, as its own project knows it, or as another one does by its outputs."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

import pulumi

from proxmox_swarm.components.node_ref import NodeRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.support.base import Addresses


@dataclass(frozen=True)
class Named:
    """A secret or config in the swarm: its name there, with its version, and the resource that it comes with."""

    engine_name: pulumi.Input[str]
    resource: pulumi.Resource


@dataclass(frozen=True)
class SwarmRef:
    """How the managers are reached, and what is there to be used.

    Of another project's swarm only the first three and ``find_node`` are known: the engine finds what is declared there.
    """

    managers: Addresses
    cluster_id: pulumi.Input[str]
    #: how every node is reached, for volumes, which are on nodes and not in the swarm
    nodes: Addresses
    #: overlay networks by name, and their ids: unknown in a preview that replaces them
    networks: Mapping[str, pulumi.Output[str]] = field(default_factory=dict)
    secrets: Mapping[str, Named] = field(default_factory=dict)
    #: the nodes as they are declared, and what must be done before a task can run there
    declared: Sequence[DeclaredNode] = ()
    members: Mapping[str, pulumi.Resource] = field(default_factory=dict)
    #: former versions of each secret and config that stay, for `docker service rollback`
    keep_old_versions: int = 0
    #: what takes everything in the swarm with it when it is destroyed
    gone_with: pulumi.Resource | None = None
    #: what comes before anything that is put into the swarm
    ready: Sequence[pulumi.Resource] = ()
    find_node: Callable[[str], NodeRef] | None = None

    def node(self, name: str) -> NodeRef:
        """One node, for ``NodeCommand`` and other resources of your own."""
        if self.find_node is None:
            raise ValueError(f"this SwarmRef cannot look up {name}. Get it from SwarmRef.of or SwarmCluster.ref")
        return self.find_node(name)

    def inside(self, parent: pulumi.Resource, *after: pulumi.Resource) -> pulumi.ResourceOptions:
        """Options of a resource in this swarm, below a component and after what it needs."""
        return pulumi.ResourceOptions(parent=parent, depends_on=[*self.ready, *after], deleted_with=self.gone_with)

    @staticmethod
    def of(outputs: pulumi.StackReference) -> SwarmRef:
        """The swarm of another project's stack."""
        access = outputs.require_output("access")
        return SwarmRef(
            managers=access.apply(lambda found: found["managers"]),
            cluster_id=outputs.require_output("clusterId"),
            nodes=access.apply(lambda found: found["nodes"]),
            find_node=partial(NodeRef.of, outputs),
        )
