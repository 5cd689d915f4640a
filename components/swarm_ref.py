"""``SwarmRef``: a reference to the swarm that workloads are deployed to, from the cluster's project or another one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

import pulumi

from proxmox_swarm.components.base.former_names import former_field
from proxmox_swarm.components.node_ref import NodeRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.base.inputs import Addresses

#: The most members that a workload depends on one by one.
_FEW_NODES = 3


@dataclass(frozen=True)
class VersionedObject:
    """The current version of a secret or config in the swarm."""

    #: The object's name in the swarm, which includes the version.
    engine_name: pulumi.Input[str]
    #: The resource that creates the object.
    resource: pulumi.Resource


#: The former name of ``VersionedObject``.
Named = VersionedObject


@former_field("gone_with", now="deleted_with")
@dataclass(frozen=True)
class SwarmRef:
    """The SSH logins of a swarm's nodes, and the networks and secrets that its Docker stacks can use.

    Get a reference from ``SwarmCluster.ref`` in the cluster's project, or from :meth:`of` in another project. In another
    project only ``managers``, ``cluster_id``, ``nodes`` and ``find_node`` are set, and Docker Engine resolves networks
    and secrets by name.

    Example::

        swarm = SwarmRef.of(pulumi.StackReference("organization/swarm/prod"))
        Stack("app", StackArgs(swarm=swarm, file=Path("compose.yaml")))
    """

    #: The SSH login of each manager.
    managers: Addresses
    #: The ID of the swarm.
    cluster_id: pulumi.Input[str]
    #: The SSH login of every node. Volumes need these logins, because they exist on the nodes and not in the swarm.
    nodes: Addresses
    #: The ID of each overlay network, by name. An ID is unknown in a preview that replaces the network.
    networks: Mapping[str, pulumi.Output[str]] = field(default_factory=dict)
    #: The secrets from the cluster's settings, by name.
    secrets: Mapping[str, VersionedObject] = field(default_factory=dict)
    #: The declared nodes, for placement and capacity checks.
    declared: Sequence[DeclaredNode] = ()
    #: The resource that must be complete before a node can run tasks, by node name.
    members: Mapping[str, pulumi.Resource] = field(default_factory=dict)
    #: The number of old versions to keep of each secret and config, for ``docker service rollback``.
    keep_old_versions: int = 0
    #: The resource whose deletion also removes everything in the swarm. Its former name is ``gone_with``.
    deleted_with: pulumi.Resource | None = None
    #: The resources that must be complete before anything is deployed to the swarm.
    ready: Sequence[pulumi.Resource] = ()
    #: The function that :meth:`node` uses to look up a node by name.
    find_node: Callable[[str], NodeRef] | None = None
    #: The dependencies that stand for all ``members``. Their number does not grow with the swarm.
    all_nodes: Sequence[pulumi.Input[pulumi.Resource]] = ()

    def node(self, name: str) -> NodeRef:
        """Return a reference to a node, for ``NodeCommand`` and your own resources.

        The run fails with UnknownNode if the swarm has no node with this name.

        Raises:
            ValueError: This reference has no ``find_node``.
        """
        if self.find_node is None:
            raise ValueError(
                f"this SwarmRef cannot look up node {name}. Get the reference from SwarmRef.of or SwarmCluster.ref"
            )
        return self.find_node(name)

    def after_nodes(self, names: Collection[str]) -> list[pulumi.Input[pulumi.Resource]]:
        """Return the dependencies of a resource that needs these nodes. For more than a few, it waits for all nodes."""
        # A new worker that is offline has no member yet.
        members = [member for name, member in self.members.items() if name in names]
        is_many = len(members) > _FEW_NODES or len(members) == len(self.members)
        return [*self.all_nodes] if is_many and self.all_nodes else [*members]

    def child_options(self, parent: pulumi.Resource, *after: pulumi.Input[pulumi.Resource]) -> pulumi.ResourceOptions:
        """Return the options for a resource in this swarm that is a child of ``parent`` and waits for ``after``."""
        return pulumi.ResourceOptions(parent=parent, depends_on=[*self.ready, *after], deleted_with=self.deleted_with)

    #: The former name of ``child_options``.
    inside = child_options

    @staticmethod
    def of(outputs: pulumi.StackReference) -> SwarmRef:
        """Return a reference to a swarm that another Pulumi project manages.

        Args:
            outputs: A reference to the cluster's Pulumi stack.
        """
        access = outputs.require_output("access")
        return SwarmRef(
            managers=access.apply(lambda logins: logins["managers"]),
            cluster_id=outputs.require_output("clusterId"),
            nodes=access.apply(lambda logins: logins["nodes"]),
            find_node=partial(NodeRef.of, outputs),
        )
