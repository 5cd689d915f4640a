"""``ClusterNodes``: the machines and nodes of a swarm, and the resources that need all nodes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pulumi

from proxmox_swarm.components.base import dependencies
from proxmox_swarm.components.base.attributes import set_for_group
from proxmox_swarm.components.features import glusterfs, hook
from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.node_ref import NodeRef, UnknownNode
from proxmox_swarm.components.nodes import order
from proxmox_swarm.components.nodes.node import SwarmNode
from proxmox_swarm.components.nodes.node_plan import NodePlan
from proxmox_swarm.components.nodes.offline_node import OfflineNode
from proxmox_swarm.components.nodes.sequence import NodeSequence
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.swarm.autolock import Autolock
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind
from proxmox_swarm.state.version import written_by


class ClusterNodes(pulumi.ComponentResource):
    """The base of ``SwarmCluster``: a swarm without its workloads. It declares a plan, and contacts no machine.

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

    cluster: Cluster
    autolock: Autolock

    def __init__(self, name: str, settings: Settings, plan: NodePlan, opts: pulumi.ResourceOptions | None) -> None:
        machines = {node.name: machine_for(settings, node) for node in settings.nodes.values()}
        for machine in machines.values():
            machine.check()
        super().__init__(Kind.SWARM_CLUSTER, name, None, opts)
        self.settings, self._plan = settings, plan
        if opts is not None and opts.protect is False and any(machine.protected for machine in machines.values()):
            pulumi.log.warn(
                "`protect=False` leaves the VMs, the data disks and the swarm protected. To allow their deletion, set "
                "`proxmox.protect` to false",
                self,
            )

        context = plan.for_machines(self)
        for machine in machines.values():
            machine.attach(context)
        self._create_nodes(machines)
        self._declare_nodes_in_order()
        for platform in context.platforms.values():
            platform.finish()
        self._declare_after_all_nodes()
        self.register_outputs({"clusterId": self.cluster.cluster_id, **plan.records, **written_by()})

    def _create_nodes(self, machines: Mapping[str, Machine]) -> None:
        plan = self._plan
        self._managers = [machines[node.name].address for node in self.settings.managers]
        self._offline = {
            name: OfflineNode(machines[name], self, self._managers, records) for name, records in plan.offline.items()
        }
        self._online = {
            name: SwarmNode(
                machine,
                self,
                self._managers,
                established=plan.established,
                change=plan.manager_change,
                replaced_engine=plan.engines.replaced.get(name) if plan.engines else None,
                fact_labels=plan.fact_labels.get(name),
            )
            for name, machine in machines.items()
            if name not in self._offline
        }
        self.nodes = {name: self._offline.get(name) or self._online[name] for name in machines}

    def _declare_nodes_in_order(self) -> None:
        settings, plan = self.settings, self._plan
        machines = [node.machine for node in self._online.values()]
        sequence = NodeSequence(settings, self._online, self, plan.manager_change.former.values())
        if plan.established:
            turns = order.rolling(
                machines,
                unavailable=settings.rolling.max_unavailable,
                first=plan.update_first,
                existing=plan.existing_nodes,
                last=plan.engines.managers_last if plan.engines else (),
                file_servers=settings.file_servers,
                former_managers=plan.manager_change.former,
            )
            sequence.roll(turns)
        else:
            sequence.bring_up(order.lanes(machines))
        for node in self._offline.values():
            sequence.keep(node)
        self.quorum, self.pools, self.members = sequence.quorum, sequence.pools, sequence.members
        for group in (self.quorum, *self.pools.values()):
            set_for_group(group, settings.nodes.values(), group.members)
        self.cluster, self.autolock = self.quorum.cluster, self.quorum.autolock

    def _declare_after_all_nodes(self) -> None:
        with_cluster = pulumi.ResourceOptions(parent=self, deleted_with=self.cluster)
        self._volumes = glusterfs.volumes(self.settings, self.nodes, self._plan.folders, with_cluster)
        self.undeclared = self.quorum.find_undeclared(self.members, parent=self)
        self._all_nodes = dependencies.on_all_nodes(self, self.undeclared)
        self.ca = self.quorum.rotate_ca(
            [*self.members.values(), self.undeclared], postponed=bool(self._offline.keys() & self.members)
        )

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
            declared: The nodes that services are checked against and wait for. By default, placement is not checked, and
                services wait for all nodes.
        """
        return SwarmRef(
            managers=[*map(dependencies.detached, self._managers)],
            cluster_id=self.cluster.cluster_id,
            nodes=[dependencies.detached(node.address) for node in self.nodes.values()],
            declared=declared,
            members=self.members,
            keep_old_versions=self.settings.cluster.keep_old_versions,
            deleted_with=self.cluster,
            ready=self._volumes if declared else [*self._volumes, self.undeclared],
            find_node=self.node,
            all_nodes=self._all_nodes,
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
        hook.after_up(self._online, self.members, services, self._plan.excluded_nodes)
