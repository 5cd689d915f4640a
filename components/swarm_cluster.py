"""``SwarmCluster``: a swarm with its machines, its nodes and the resources that need all nodes."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING

import pulumi

from proxmox_swarm.components import order
from proxmox_swarm.components.features import glusterfs, hook
from proxmox_swarm.components.internal.offline import Records
from proxmox_swarm.components.machines.base import Context
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.node import SwarmNode
from proxmox_swarm.components.node_ref import NodeRef, UnknownNode
from proxmox_swarm.components.offline_node import OfflineNode
from proxmox_swarm.components.sequence import NodeSequence
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.model import Settings

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade


class SwarmCluster(pulumi.ComponentResource):
    """A Docker Swarm and the VMs or existing hosts that it runs on.

    Most programs get the cluster from :func:`~proxmox_swarm.components.program.declare`, which also runs the preflight
    checks and derives these arguments from the Pulumi state.

    Example::

        cluster = await declare()
        Stack("app", StackArgs(swarm=cluster.ref(), file=Path("compose.yaml")))

    Args:
        name: The Pulumi name of the component.
        settings: The validated settings of the Pulumi stack.
        endpoint: The URL of the Proxmox VE API. Only a cluster with VMs needs it.
        established: Whether the swarm exists already. If so, nodes change in a rolling order; otherwise machines are
            created in parallel. The value changes only the dependencies between resources.
        existing_nodes: The nodes that are already in the swarm. None means all nodes.
        update_first: The nodes that come first in the rolling order.
        excluded_nodes: The nodes that this run does not change.
        engines: The Docker Engine upgrade that this run performs, if any.
        datastores: The datastore of each node at the last ``up``.
        devices: The PCI and USB devices of each node at the last ``up``.
        file_endings: The suffix in the name of each node's first-boot file.
        file_stems: The node name in the name of each node's first-boot file. It differs after a rename.
        rekeyed: The nodes whose first-boot file is overwritten with the declared SSH keys.
        folders: The directories that Docker stacks use on each GlusterFS volume.
        offline: The workers that are offline, each with its resources from the Pulumi state.
        swarm_id: The ID of the swarm in the Pulumi state, or "" before the swarm exists.
        fact_labels: The labels that each node's label rules produced.
        data_examined: The nodes whose loss of data the program has already reported and allowed.
        there: The former name of ``existing_nodes``.
        first: The former name of ``update_first``.
        left: The former name of ``excluded_nodes``.
        opts: The Pulumi resource options.

    Attributes:
        settings: The settings that the cluster was declared with.
        nodes: The ``SwarmNode`` of each declared node, by name.
        members: The ``Member`` resource of each node, by name. An offline worker that has never joined has none.
        quorum: The component that owns the managers.
        pools: The component that owns the workers of each pool, by pool name.
        cluster: The ``Cluster`` resource. Its ``cluster_id`` is the ID of the swarm.
        autolock: The resource that holds the unlock key.
        undeclared: The resource that lists the unmanaged nodes.
        ca: The resource that rotates the root CA.

    Raises:
        pulumi.RunError: A machine does not support one of the settings.
    """

    def __init__(
        self,
        name: str,
        settings: Settings,
        *,
        endpoint: str = "",
        established: bool,
        existing_nodes: Container[str] | None = None,
        update_first: Sequence[str] = (),
        excluded_nodes: Container[str] = (),
        engines: Upgrade | None = None,
        datastores: Mapping[str, str] | None = None,
        devices: Mapping[str, dict[str, list[str]]] | None = None,
        file_endings: Mapping[str, str] | None = None,
        file_stems: Mapping[str, str] | None = None,
        rekeyed: Container[str] = (),
        folders: Mapping[str, list[str]] | None = None,
        offline: Mapping[str, Records] | None = None,
        swarm_id: str = "",
        fact_labels: Mapping[str, Mapping[str, str]] | None = None,
        data_examined: Container[str] = (),
        there: Container[str] | None = None,
        first: Sequence[str] = (),
        left: Container[str] = (),
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        machines = {node.name: machine_for(settings, node) for node in settings.nodes.values()}
        for machine in machines.values():
            machine.check()
        super().__init__("swarm:index:SwarmCluster", name, None, opts)
        self.settings = settings

        context = Context(
            self,
            endpoint,
            excluded_nodes or left,
            datastores,
            file_endings or {},
            file_stems or {},
            rekeyed,
            devices or {},
            swarm_id=swarm_id,
            data_examined=data_examined,
        )
        for machine in machines.values():
            machine.attach(context)
        self._managers = [machines[node.name].address for node in settings.managers]
        replaced = engines.replaced if engines else {}
        offline_nodes = {
            name: OfflineNode(machines.pop(name), self, self._managers, records)
            for name, records in (offline or {}).items()
        }
        self._online = {
            name: SwarmNode(
                machine,
                self,
                self._managers,
                established=established,
                replaced_engine=replaced.get(name),
                fact_labels=(fact_labels or {}).get(name),
            )
            for name, machine in machines.items()
        }
        self.nodes = {name: offline_nodes.get(name) or self._online[name] for name in settings.nodes}

        sequence = NodeSequence(settings, self._online, self)
        if established:
            turns = order.rolling(
                machines.values(),
                unavailable=settings.rolling.max_unavailable,
                first=update_first or first,
                existing=there if existing_nodes is None else existing_nodes,
                last=engines.managers_last if engines else (),
                file_servers=settings.file_servers,
            )
            sequence.roll(turns)
        else:
            sequence.bring_up(order.lanes(machines.values()))
        for node in offline_nodes.values():
            sequence.keep(node)
        self.quorum, self.pools, self.members = sequence.quorum, sequence.pools, sequence.members
        self.cluster, self.autolock = self.quorum.cluster, self.quorum.autolock
        for platform in context.platforms.values():
            platform.finish()

        with_cluster = pulumi.ResourceOptions(parent=self, deleted_with=self.cluster)
        self._volumes = glusterfs.volumes(settings, self.nodes, folders or {}, with_cluster)
        self.undeclared = self.quorum.find_undeclared(self.members, parent=self)
        self.ca = self.quorum.rotate_ca(
            [*self.members.values(), self.undeclared], postponed=bool(offline_nodes.keys() & self.members)
        )
        self.register_outputs({"clusterId": self.cluster.cluster_id})

    @property
    def host_keys(self) -> dict[str, pulumi.Output[str]]:
        """The SSH host public key of each node, by node name."""
        return {name: pulumi.Output.from_input(node.machine.host_key) for name, node in self.nodes.items()}

    @property
    def datastores(self) -> Mapping[str, str]:
        """The datastore of each VM, by node name. The next ``up`` takes it as its ``datastores`` argument."""
        return {
            name: datastore for name, node in self.nodes.items() if (datastore := node.machine.outputs.get("datastore"))
        }

    def ref(self, declared: Sequence[DeclaredNode] = ()) -> SwarmRef:
        """Return a reference to this swarm, for ``StackArgs.swarm``.

        Args:
            declared: The nodes that services are checked against and wait for. By default, placement is not checked.
        """
        return SwarmRef(
            managers=self._managers,
            cluster_id=self.cluster.cluster_id,
            nodes=[node.address for node in self.nodes.values()],
            declared=declared,
            members=self.members,
            keep_old_versions=self.settings.cluster.keep_old_versions,
            deleted_with=self.cluster,
            ready=self._volumes,
            find_node=self.node,
        )

    def node(self, name: str) -> NodeRef:
        """Return a reference to a node, for ``NodeCommand`` and your own resources.

        Raises:
            UnknownNode: The settings declare no node with this name.
        """
        if (node := self.nodes.get(name)) is None:
            raise UnknownNode(name, self.nodes)
        if name not in self.members:  # The node is offline and has never joined.
            return NodeRef(name, node.spec.address, node.spec.user, node.machine.host_key, "", port=node.spec.port)
        user, ready = node.spec.user, [node.member, *node.installing]
        return NodeRef(
            name, node.spec.address, user, node.machine.host_key, node.member.engine_id, ready, node.spec.port
        )

    def run_after_up(self, services: Sequence[Service]) -> None:
        """Declare the nodes' ``afterUp`` hooks, which wait for these services and for all members."""
        hook.after_up(self._online, self.members, services)
