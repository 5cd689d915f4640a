"""``SwarmCluster``: a swarm, from its machines to the resources that need all its members."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING

import pulumi

from proxmox_swarm.components.features import glusterfs, hook
from proxmox_swarm.components.internal import order
from proxmox_swarm.components.internal.offline import OfflineNode, Records
from proxmox_swarm.components.internal.sequence import NodeSequence
from proxmox_swarm.components.machines.base import Context
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.node import SwarmNode
from proxmox_swarm.components.node_ref import NodeRef, UnknownNode
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.model import Settings

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade


class SwarmCluster(pulumi.ComponentResource):
    """A Docker Swarm and its machines."""

    def __init__(
        self,
        name: str,
        settings: Settings,
        *,
        endpoint: str = "",  # of Proxmox VE; only VMs need it
        established: bool,  # whether the swarm exists; decides the order, and changes no resource
        existing_nodes: Container[str] | None = None,  # the nodes that are in the swarm; None for all
        update_first: Sequence[str] = (),  # nodes that lead the rolling order
        excluded_nodes: Container[str] = (),  # nodes that this run does not change
        engines: Upgrade | None = None,  # the Docker Engine upgrade of this run
        datastores: Mapping[str, str] | None = None,  # each node's datastore at the last `up`
        devices: Mapping[str, dict[str, list[str]]] | None = None,  # each node's devices at the last `up`
        file_endings: Mapping[str, str] | None = None,  # with file_stems: the names of the first-boot files
        file_stems: Mapping[str, str] | None = None,
        rekeyed: Container[str] = (),  # nodes whose first-boot file gets the declared SSH keys
        folders: Mapping[str, list[str]] | None = None,  # the folders that stacks use on each GlusterFS volume
        offline: Mapping[str, Records] | None = None,  # the workers that are offline, with their recorded resources
        swarm_id: str = "",  # of the swarm that the stack has already
        fact_labels: Mapping[str, Mapping[str, str]] | None = None,  # the labels of each node's rules, as read
        there: Container[str] | None = None,  # the former names of existing_nodes, update_first and excluded_nodes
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
        )
        for machine in machines.values():
            machine.attach(context)
        self._managers = [machines[node.name].address for node in settings.managers]
        replaced = engines.replaced if engines else {}
        kept = {name: OfflineNode(machines.pop(name), self, self._managers, at) for name, at in (offline or {}).items()}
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
        self.nodes = {name: kept.get(name) or self._online[name] for name in settings.nodes}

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
        for node in kept.values():
            sequence.keep(node)
        self.quorum, self.pools, self.members = sequence.quorum, sequence.pools, sequence.members
        self.cluster, self.autolock = self.quorum.cluster, self.quorum.autolock
        for platform in context.platforms.values():
            platform.finish()

        with_cluster = pulumi.ResourceOptions(parent=self, deleted_with=self.cluster)
        self._volumes = glusterfs.volumes(settings, self.nodes, folders or {}, with_cluster)
        self.undeclared = self.quorum.find_undeclared(self.members, parent=self)
        self.ca = self.quorum.rotate_ca(
            [*self.members.values(), self.undeclared], postponed=bool(kept.keys() & self.members)
        )
        self.register_outputs({"clusterId": self.cluster.cluster_id})

    @property
    def host_keys(self) -> dict[str, pulumi.Output[str]]:
        """The SSH host public key of each node, by name."""
        return {name: pulumi.Output.from_input(node.machine.host_key) for name, node in self.nodes.items()}

    @property
    def datastores(self) -> Mapping[str, str]:
        """The datastore of each node that has one, for the next ``up``."""
        return {name: found for name, node in self.nodes.items() if (found := node.machine.outputs.get("datastore"))}

    def ref(self, declared: Sequence[DeclaredNode] = ()) -> SwarmRef:
        """This swarm, for stacks and services."""
        return SwarmRef(
            managers=self._managers,
            cluster_id=self.cluster.cluster_id,
            nodes=[node.address for node in self.nodes.values()],
            declared=declared,
            members=self.members,
            keep_old_versions=self.settings.cluster.keep_old_versions,
            gone_with=self.cluster,
            ready=self._volumes,
            find_node=self.node,
        )

    def node(self, name: str) -> NodeRef:
        """One node, for ``NodeCommand`` and other resources of your own. Raises UnknownNode."""
        if (node := self.nodes.get(name)) is None:
            raise UnknownNode(name, self.nodes)
        if name not in self.members:  # it is offline, and has never joined
            return NodeRef(name, node.spec.address, node.spec.user, node.machine.host_key, "", port=node.spec.port)
        user, ready = node.spec.user, [node.member, *node.installing]
        return NodeRef(
            name, node.spec.address, user, node.machine.host_key, node.member.engine_id, ready, node.spec.port
        )

    def run_after_up(self, services: Sequence[Service]) -> None:
        """Declare the nodes' ``afterUp`` hooks, which wait for these services and for all members."""
        hook.after_up(self._online, self.members, services)
