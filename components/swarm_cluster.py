"""``SwarmCluster``: a Docker Swarm, from its machines to its Docker stacks. It declares this tree of resources.

::

    SwarmCluster
    ├─ Provider, File             the Proxmox VE provider, and the cloud image on each Proxmox VE host
    ├─ VirtualMachine             one for each VM
    │  └─ Claim, FileLegacy, VmLegacy, HostState
    ├─ HostClaim, HostState       for each existing host
    ├─ Mount, Firewall, ...       the host features of each node
    ├─ ManagerQuorum
    │  ├─ Cluster, Autolock, ClusterSettings, TokenRotation, CaRotation
    │  └─ Member                  one for each manager
    └─ WorkerPool                 one for each pool
       └─ Member                  one for each worker
    Workloads
    ├─ Network, Secret, Volumes   the shared overlays and secrets, and the volumes of each Docker stack
    └─ Stack                      one for each Docker stack of the settings
       └─ Network, Secret, Config, Images, Service

``Workloads`` has the cluster's parent and options, and counts as its child in ``depends_on``. As a real child, every
existing service would get a new URN.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast, overload

import pulumi

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.arguments import cluster as arguments
from proxmox_swarm.components.base import options
from proxmox_swarm.components.cluster_args import SwarmClusterArgs
from proxmox_swarm.components.node_ref import NodeRef
from proxmox_swarm.components.nodes.cluster_nodes import ClusterNodes
from proxmox_swarm.components.nodes.node_plan import NodePlan
from proxmox_swarm.components.planning import identity, phases, pulumi_cli
from proxmox_swarm.components.planning.deployment import Deployment
from proxmox_swarm.components.planning.outputs import ClusterOutputs, outputs
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.components.workloads import Workloads
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workarounds import sibling, silent_exit
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind

if TYPE_CHECKING:
    from proxmox_swarm.components.virtual_machine import VirtualMachine

#: The resources that another resource waits for. Existing programs import this name.
After = Sequence[pulumi.Resource]


class SwarmCluster(ClusterNodes, ClusterOutputs):
    """A Docker Swarm, the VMs or existing hosts that it runs on, and the Docker stacks of its settings.

    The constructor runs all checks before it declares a resource. It also exports the Pulumi stack's outputs, which the
    commands and the next run read, so a Pulumi stack can have only one cluster.

    Example::

        cluster = SwarmCluster("prod", SwarmClusterArgs(
            proxmox=..., networks=..., access=...,
            managers=ManagerQuorumArgs(count=3, id=4100, ip=30, hosts=hosts),
            worker_pools={"app": WorkerPoolArgs(count=2, id=4200, ip=40, hosts=hosts)},
        ))
        Stack("shop", StackArgs(swarm=cluster.ref(), file="compose.yaml"))

    Args:
        name: The Pulumi name of the component. A new name changes no other resource.
        args: The declaration of the cluster, or the result of ``read_settings()``. Its former name is ``settings``.
        opts: The Pulumi resource options of the machines, nodes and Docker stacks.
        **own_plan: For existing programs: ``established`` and other fields of ``NodePlan``, or their former names
            ``there``, ``first`` and ``left``. The constructor then declares only the machines and nodes, without the
            checks. The program declares ``Workloads`` and exports the outputs.

    Attributes:
        quorum: The ``ManagerQuorum``.
        pools: The ``WorkerPool`` of each pool that has workers, by name.
        workloads: The component with the overlays, secrets and Docker stacks of the settings.
        settings: The validated settings, with all defaults filled in.

    Raises:
        pulumi.RunError: The arguments are invalid, or a check refuses the run.
    """

    workloads: pulumi.ComponentResource
    #: In a run of ``deploy``, the source of the nodes.
    _deployment: Deployment | None = None
    #: The resources that a program's own Docker stacks wait for.
    _overlays: Sequence[pulumi.Resource] = ()

    @overload
    def __init__(
        self, name: str, args: SwarmClusterArgs | Settings, opts: pulumi.ResourceOptions | None = None
    ) -> None: ...
    @overload
    def __init__(self, name: str, *, settings: Settings, opts: pulumi.ResourceOptions | None = None) -> None: ...
    @overload
    def __init__(self, name: str, settings: Settings, *, established: bool, **own_plan: Any) -> None: ...
    def __init__(  # type: ignore[misc]  # The second argument has two names.
        self,
        name: str,
        settings: SwarmClusterArgs | Settings | None = None,
        opts: pulumi.ResourceOptions | None = None,
        *,
        args: SwarmClusterArgs | Settings | None = None,
        **own_plan: Any,
    ) -> None:
        silent_exit.stop_program_on_interrupt()
        pulumi_cli.require_supported()
        identity.require_first(name)
        declared = arguments.read(name, settings if args is None else args)
        opts = options.prepare(f"SwarmCluster {name}", opts, declared.sources).merge(declared.placeholders.options())
        run = RunOptions.of(os.environ)
        if not (own_plan or run.deploy_scope):
            self._declare_everything(name, declared.settings, opts)
        elif not own_plan:
            self._declare_deployment(name, declared.settings, opts, run)
        else:
            self._declare_only_nodes(name, declared.settings, opts, run, NodePlan.of_arguments(**own_plan))
        identity.declare(name)

    def _declare_everything(self, name: str, settings: Settings, opts: pulumi.ResourceOptions) -> None:
        """Check the whole change, and then declare the machines, the nodes, the workloads and the outputs."""
        facts = phases.gather_facts(settings)
        own = identity.for_up(name, opts, facts.state)
        stacks = phases.plan_stacks(facts)
        phases.run_preflight_checks(facts, stacks)
        homes = phases.guard_service_data(facts, stacks)
        examined = phases.guard_node_data(facts, stacks)
        phases.remove_stale_uploads(facts)
        nodes = phases.plan_nodes(facts, stacks, examined)

        super().__init__(name, facts.settings, nodes, own.cluster)  # declares the machines, the quorum and the pools
        self.workloads = workloads = Workloads(
            facts.settings,
            self,
            facts.run.stacks,
            own.workloads,
            planned=stacks.planned,
            change=stacks.volumes,
            handover=stacks.handover,
            homes=homes,
        )
        sibling.include(self, workloads)
        self._overlays = list(workloads.overlays.values())
        self._export(outputs(self, workloads), self.members.values())

    def _declare_deployment(self, name: str, settings: Settings, opts: pulumi.ResourceOptions, run: RunOptions) -> None:
        """Declare the Docker stacks of a ``deploy``. The quorum, the pools and the machines stay as the state has them."""
        self._deployment = deployment = Deployment(settings, run)
        own = identity.for_deploy(name, opts, deployment.state)
        pulumi.ComponentResource.__init__(self, Kind.SWARM_CLUSTER, own.name, None, own.cluster)
        self.settings, self._recorded = settings, deployment.declare(self, own.workloads)
        self.members = cast(dict[str, Member], self._recorded.members)
        self.cluster = cast(Cluster, self._recorded.deleted_with)
        self.workloads = deployment.workloads
        self.quorum, self.pools = deployment.groups(self)
        sibling.include(self, self.workloads)
        self._export(deployment.outputs, ())

    def _declare_only_nodes(
        self, name: str, settings: Settings, opts: pulumi.ResourceOptions, run: RunOptions, plan: NodePlan
    ) -> None:
        """Declare the machines and nodes for a program that has made its own plan."""
        if run.deploy_scope:
            raise pulumi.RunError(
                "`deploy` needs a program that calls declare() or SwarmCluster(name, settings). Use `up`"
            )
        super().__init__(name, settings, plan, opts)

    @property
    def virtual_machines(self) -> Mapping[str, VirtualMachine]:
        """The ``VirtualMachine`` of each node that runs in a VM, by node name."""
        if self._deployment:
            return self._deployment.virtual_machines(self)
        return {name: cast("VirtualMachine", self.nodes[name].machine.parent) for name in self.settings.vms}

    def ref(self, declared: Sequence[DeclaredNode] = ()) -> SwarmRef:  # noqa: D102 - see the base class
        if self._deployment:
            return replace(self._recorded, declared=declared)
        swarm = super().ref(declared)
        return replace(swarm, ready=[*swarm.ready, *self._overlays])

    def node(self, name: str) -> NodeRef:  # noqa: D102
        return self._recorded.node(name) if self._deployment else super().node(name)
