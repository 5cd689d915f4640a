"""The program of ``deploy``: some Docker stacks from the settings, and the swarm as the state records it."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, cast

import pulumi

from proxmox_swarm.common import hints
from proxmox_swarm.common.plural import form
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base import attributes, dependencies, recorded
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.docker_stacks import command_secrets, handover
from proxmox_swarm.components.docker_stacks.planned import plan
from proxmox_swarm.components.docker_stacks.shared_objects import Shared, SharedNetwork
from proxmox_swarm.components.docker_stacks.volumes import StackChange
from proxmox_swarm.components.manager_quorum import ManagerQuorum
from proxmox_swarm.components.node_ref import NodeRef, UnknownNode
from proxmox_swarm.components.planning import kept, refresh_verdict, settings_record
from proxmox_swarm.components.planning.checks import other_changes, stages
from proxmox_swarm.components.planning.outputs import after_deploy
from proxmox_swarm.components.swarm_ref import SwarmRef, VersionedObject
from proxmox_swarm.components.worker_pool import WorkerPool
from proxmox_swarm.components.workloads import declare_stacks
from proxmox_swarm.compose import capacity, routes
from proxmox_swarm.compose.compose import services_of
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.network import Network
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, Resource, State, Urn
from proxmox_swarm.state.deploy_scope import DeployScope, Kept
from proxmox_swarm.swarm.objects import network_spec, versioned_names
from proxmox_swarm.swarm.objects.labels import STACK

#: The fields through which the services of two stacks can conflict.
_SHARED_FIELDS = ("ports", "networks", "reservations", "limits", "endpoint_mode", "max_concurrent", "total_completions")


class Deployment:
    """One ``deploy``. The constructor runs the checks, to which the other Docker stacks look like another project's."""

    def __init__(self, settings: Settings, run: RunOptions) -> None:
        self._all_settings, self._scope = settings, DeployScope.read(str(run.deploy_scope))
        self.state = recorded.read_sync(after=refresh_verdict.wait(run))
        self._known: dict[str, pulumi.Resource] = {}
        self._settings = settings = self._scope.narrow(settings)
        state = State({"resources": [r.record for r in self.state.resources if self._is_examined(r)]})
        labels = {name: member.declared.labels for name, member in state.members.items()}
        self._planned = planned = plan(settings, state, labels, nodes_as_recorded=True)
        others = (s for s in self.state.named(Kind.SERVICE, Kind.WORKLOADS).values() if not self._is_examined(s))
        before = {service.name: recorded_spec(service.outputs, *_SHARED_FIELDS) for service in others}
        self._services = before | services_of(planned.specs.values())
        all_before = {n: recorded_spec(s.outputs, *_SHARED_FIELDS) for n, s in self.state.services.items()}
        existing = capacity.objections(before, planned.nodes)
        enforce(found for found in capacity.objections(self._services, planned.nodes) if found not in existing)
        enforce(routes.examine(self._services, all_before, [spec.without_hidden for spec in planned.specs.values()]))
        enforce(other_changes.moved_data(self._all_settings, self.state, planned))
        self._handover = handover.find(settings, planned, state, None)
        enforce(stages.of_workloads(stages.Change(settings, state, run, "", planned, self._handover, self.state)))
        self._volumes = StackChange.of(settings, planned, state, None)
        self._homes = self._volumes.check(settings, state, run, self._all_settings.stacks)

    def _is_examined(self, resource: Resource) -> bool:
        if resource.urn.within(Kind.WORKLOADS):
            return resource.urn in self._scope.targets or resource.type == Kind.GENERATED
        return resource.type != Kind.VM  # A VM that is no longer declared would count as deleted by this run.

    def declare(self, cluster: pulumi.ComponentResource, opts: pulumi.ResourceOptions | None = None) -> SwarmRef:
        """Declare the stacks beside the ``cluster`` component with these options, and return the swarm."""
        scope, known, state = self._scope, self._known, self.state
        known |= {component.urn: cluster for component in state.named(Kind.SWARM_CLUSTER).values()}
        cluster.register_outputs(settings_record.after_deploy(self._all_settings, state))
        kept.register((one for one in scope.needed if not Urn(one.urn).within(Kind.WORKLOADS)), known)
        swarm = self._swarm(cluster)
        (record,) = state.named(Kind.WORKLOADS).values()
        ready, declared = self._of_the_cluster(), list[pulumi.Resource]()
        first = pulumi.ResourceOptions(
            depends_on=kept.once_registered(ready), transformations=[lambda child: declared.append(child.resource)]
        )
        workloads = pulumi.ComponentResource(
            Kind.WORKLOADS, record.name, None, pulumi.ResourceOptions.merge(opts, first)
        )
        known[record.urn] = self.workloads = workloads
        kept.register(scope.needed, known)
        base = replace(swarm, declared=self._planned.nodes)
        stacks = declare_stacks(
            workloads,
            self._settings,
            self._planned,
            base,
            shared=self._shared(),
            volumes=self._volumes.register(base, workloads),
            unlocked=list(self._of_kind(Kind.AUTOLOCK).values()),
        )
        kept.register(scope.dependents, known, declared)
        earlier = record.outputs.get(command_secrets.OUTPUT)
        workloads.register_outputs(command_secrets.outputs(self._settings, earlier))
        totals = capacity.totals(self._services, self._planned.nodes_as_read)
        deployed = {name: stack.services for name, stack in stacks.items()}

        async def once_reported() -> dict[str, Any]:
            await workloads.urn.future()
            await self._report_pending()
            return totals

        self.outputs = after_deploy(state.outputs, deployed, pulumi.Output.from_input(once_reported()))
        if scope.has_other_resources:
            kept.wait_for([*known.values(), *declared])
        return replace(swarm, ready=ready, find_node=partial(self._node, swarm.members, ready))

    def groups(self, cluster: pulumi.Resource) -> tuple[ManagerQuorum, dict[str, WorkerPool]]:
        """Return components with the outputs of the quorum and of each pool, for the program's own resources."""
        members, settings = self._of_kind(Kind.MEMBER), self._all_settings
        quorum = self._component(cluster, Kind.MANAGER_QUORUM, "managers")
        attributes.set_for_group(quorum, settings.managers, members)
        (swarm,) = self._of_kind(Kind.CLUSTER).values()
        quorum.cluster_id = cast(Cluster, swarm).cluster_id
        pools = {pool: self._component(cluster, Kind.WORKER_POOL, pool) for pool in (n.pool for n in settings.workers)}
        for name, pool in pools.items():
            attributes.set_for_group(pool, (node for node in settings.workers if node.pool == name), members)
        return quorum, pools

    def virtual_machines(self, cluster: pulumi.Resource) -> dict[str, Any]:
        """Return components with the outputs of each VM, for the program's own resources."""
        found = {name: self._component(cluster, Kind.VIRTUAL_MACHINE, name) for name in self._all_settings.vms}
        for name, vm in found.items():
            attributes.set_for_vm(vm, self._all_settings.vms[name], self.state.outputs.host_keys.get(name, ""), ())
        return found

    def _component(self, cluster: pulumi.Resource, kind: Kind, name: str) -> Any:
        """Return a component of the cluster, and register it unless the run has done so."""
        (parent,) = (urn for urn, resource in self._known.items() if resource is cluster)
        urn = Urn(parent).child(kind, name)
        kept.register([Kept(urn, parent, custom=False)], self._known)
        return self._known[urn]

    def _of_the_cluster(self) -> list[pulumi.Resource]:
        return [resource for resource in self._known.values() if isinstance(resource, pulumi.CustomResource)]

    def _of_kind(self, kind: Kind) -> dict[str, pulumi.Resource]:
        return {Urn(urn).name: resource for urn, resource in self._known.items() if Urn(urn).type == kind}

    def _swarm(self, component: pulumi.ComponentResource) -> SwarmRef:
        (cluster,), members = self._of_kind(Kind.CLUSTER).values(), self._of_kind(Kind.MEMBER)
        access = plain(self.state.outputs.values["access"])
        undeclared = next(iter(self._of_kind(Kind.UNDECLARED).values()), None)
        return SwarmRef(
            managers=access["managers"],
            cluster_id=cast(Cluster, cluster).cluster_id,
            nodes=access["nodes"],
            members=members,
            keep_old_versions=self._settings.cluster.keep_old_versions,
            deleted_with=cluster,
            ready=list(self._of_kind(Kind.GLUSTER_VOLUME).values()),
            all_nodes=dependencies.on_all_nodes(component, undeclared) if undeclared else (),
        )

    def _node(self, members: Mapping[str, pulumi.Resource], ready: Sequence[pulumi.Resource], name: str) -> NodeRef:
        if (node := self._settings.nodes.get(name)) is None:
            raise UnknownNode(name, self._settings.nodes)
        engine_id = cast(Member, members[name]).engine_id if name in members else ""
        key = self.state.outputs.host_keys.get(name, "")
        return NodeRef(name, node.address, node.user, key, engine_id, ready, node.port)

    def _shared(self) -> Shared:
        """Return the stacks' own objects, and the recorded objects of the overlays and the other stacks."""
        shared = Shared.by(self._planned.specs.values())
        for record in self.state.resources:
            if (resource := self._known.get(record.urn)) is None:
                continue
            if record.type == Kind.NETWORK:
                body = {key: plain(record.outputs.get(key)) for key in network_spec.FIELDS}
                owner = (body["labels"] or {}).get(STACK, "overlays")
                shared.networks[record.name] = SharedNetwork(owner, body, cast(Network, resource).network_id)
            elif record.type in (Kind.SECRET, Kind.CONFIG):
                version = versioned_names.engine_name(record.name, record.outputs["version"])
                kind = "secrets" if record.type == Kind.SECRET else "configs"
                shared.contents[kind][record.name] = VersionedObject(version, resource)
        found: dict[str, Mapping[str, Any]] = {"networks": shared.networks, **shared.contents}
        names = {kind: {*own, *found[kind]} for kind, own in shared.names.items()}
        return replace(shared, names=names, handover=self._handover, homes=self._homes)

    async def _report_pending(self) -> None:
        """Name what else has changed. The other Compose files are read in a thread, while the services converge."""
        settings, state = self._all_settings, self.state
        stacks = other_changes.of_stacks(settings, state, self._planned.nodes, self._scope.stacks)
        found: dict[str, Sequence[str]] = {
            "node": sorted(other_changes.of_nodes(settings, state)),
            "stack": await asyncio.to_thread(lambda: sorted(stacks)),
        }
        if parts := [f"{form(names, kind)} {', '.join(names)}" for kind, names in found.items() if names]:
            command = hints.command(settings.stack, "plan")
            pulumi.log.warn(f"changes to {' and '.join(parts)} stay pending; `{command}` shows all that `up` would do")
