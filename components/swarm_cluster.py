"""``SwarmCluster``: everything that the settings declare. Its constructor is the main path of the program."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, cast

import pulumi

from proxmox_swarm.components.node_ref import NodeRef
from proxmox_swarm.components.nodes.cluster_nodes import ClusterNodes
from proxmox_swarm.components.nodes.node_plan import NodePlan
from proxmox_swarm.components.planning import phases
from proxmox_swarm.components.planning.deployment import Deployment
from proxmox_swarm.components.planning.outputs import outputs
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.components.workloads import Workloads
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.state import Kind

#: The resources that another resource waits for. Existing programs import this name.
After = Sequence[pulumi.Resource]


class SwarmCluster(ClusterNodes):
    """A Docker Swarm, the VMs or existing hosts that it runs on, and the Docker stacks of its settings.

    The constructor runs all checks before it declares a resource. It also exports the Pulumi stack's outputs, which the
    commands and the next run read, so a Pulumi stack can have only one cluster.

    In a run of ``deploy``, the cluster comes from the state. It then has only ``settings``, ``cluster``, ``members``,
    :meth:`ref` and :meth:`node`.

    Example::

        cluster = SwarmCluster(pulumi.get_stack(), read_settings())
        Stack("app", StackArgs(swarm=cluster.ref(), file=Path("compose.yaml")))

    Args:
        name: The Pulumi name of the component. The shipped program uses the name of the Pulumi stack.
        settings: The validated settings of the Pulumi stack.
        opts: The Pulumi resource options of the machines and nodes. The cluster cannot have a parent.
        **own_plan: For existing programs: ``established`` and other fields of ``NodePlan``, or their former names
            ``there``, ``first`` and ``left``. The constructor then declares only the machines and nodes, without the
            checks. The program declares ``Workloads`` and exports the outputs.

    Raises:
        pulumi.RunError: A check refuses the run.
    """

    def __init__(
        self, name: str, settings: Settings, *, opts: pulumi.ResourceOptions | None = None, **own_plan: Any
    ) -> None:
        run = RunOptions.of(os.environ)
        self._recorded: SwarmRef | None = None
        if own_plan and run.deploy_scope:
            raise pulumi.RunError(
                "`deploy` needs a program that calls declare() or SwarmCluster(name, settings). Use `up`"
            )
        if own_plan:
            super().__init__(name, settings, NodePlan.of_arguments(**own_plan), opts)
            return
        _refuse_parent(opts)
        if run.deploy_scope:
            deployment = Deployment(settings, run)
            pulumi.ComponentResource.__init__(self, Kind.SWARM_CLUSTER, name, None, opts)
            self.settings, self._recorded = settings, deployment.declare(self)
            self.members = cast(dict[str, Member], self._recorded.members)
            self.cluster = cast(Cluster, self._recorded.deleted_with)
            return

        facts = phases.gather_facts(settings)
        stacks = phases.plan_stacks(facts)
        phases.run_preflight_checks(facts, stacks)
        homes = phases.guard_service_data(facts, stacks)
        examined = phases.guard_node_data(facts, stacks)
        phases.remove_stale_uploads(facts)
        nodes = phases.plan_nodes(facts, stacks, examined)

        super().__init__(name, facts.settings, nodes, opts)  # declares the machines and nodes
        workloads = Workloads(
            facts.settings,
            self,
            facts.run.stacks,
            planned=stacks.planned,
            change=stacks.volumes,
            handover=stacks.handover,
            homes=homes,
        )
        for key, value in outputs(self, workloads).items():
            pulumi.export(key, value)

    def ref(self, declared: Sequence[DeclaredNode] = ()) -> SwarmRef:  # noqa: D102 - see the base class
        return replace(self._recorded, declared=declared) if self._recorded else super().ref(declared)

    def node(self, name: str) -> NodeRef:  # noqa: D102
        return self._recorded.node(name) if self._recorded else super().node(name)


def _refuse_parent(opts: pulumi.ResourceOptions | None) -> None:
    """Refuse a parent. The patterns of ``--exclude`` and the aliases of members match only a top-level cluster."""
    if opts is not None and opts.parent is not None:
        raise pulumi.RunError(
            "SwarmCluster cannot have a parent, which would change the URN of every node. Remove `parent` from its options"
        )
