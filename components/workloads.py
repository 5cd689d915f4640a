"""``Workloads``: the overlay networks, secrets and Docker stacks that the settings declare."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.components.arguments.placeholders import unknown
from proxmox_swarm.components.docker_stacks import command_secrets
from proxmox_swarm.components.docker_stacks.contents import Value, make_secrets
from proxmox_swarm.components.docker_stacks.data_plan import Proposals
from proxmox_swarm.components.docker_stacks.handover import Handover
from proxmox_swarm.components.docker_stacks.planned import Planned, plan
from proxmox_swarm.components.docker_stacks.shared_objects import Shared
from proxmox_swarm.components.docker_stacks.volumes import StackChange
from proxmox_swarm.components.login import Login
from proxmox_swarm.components.nodes.cluster_nodes import ClusterNodes
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose import capacity
from proxmox_swarm.compose.compose import services_of
from proxmox_swarm.providers.workloads.generated import Generated
from proxmox_swarm.providers.workloads.network import Network
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.settings.errors import ENCRYPTED
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.schema import Generate
from proxmox_swarm.state import Kind, State

#: The length of a generated password.
PASSWORD = 32


class Workloads(pulumi.ComponentResource):
    """The component that deploys everything that the settings declare to run in the swarm.

    Each Docker stack waits for the nodes that it can run on, and for the stacks in its ``after`` setting.
    ``SwarmCluster(name, settings)`` creates this component.

    Args:
        settings: The validated settings of the Pulumi stack.
        cluster: The cluster to deploy to.
        only: The Docker stacks to deploy, including the stacks that they wait for. None deploys all stacks.
        opts: The Pulumi resource options.
        planned: The Docker stacks, already read and checked. Plan them before you declare the cluster, so that an invalid
            stack stops the run before any resource changes. By default, the constructor plans them.
        change: The comparison of the stacks' volumes with the Pulumi state. By default, the state counts as empty.
        handover: The services and networks that take over from those in the Pulumi state. By default there are none.
        homes: The homes that ``change`` proposes for each service's data. By default, each service decides for itself.

    Attributes:
        stacks: The deployed Docker stacks, by name.
        overlays: The shared overlay networks, by name.
    """

    def __init__(
        self,
        settings: Settings,
        cluster: ClusterNodes,
        only: Collection[str] | None = None,
        opts: pulumi.ResourceOptions | None = None,
        *,
        planned: Planned | None = None,
        change: StackChange | None = None,
        handover: Handover | None = None,
        homes: Proposals | None = None,
    ) -> None:
        super().__init__(Kind.WORKLOADS, "workloads", None, opts)
        planned, handover = planned or plan(settings), handover or Handover()
        #: The total capacity of the nodes, and the total that the services request.
        self.resources: pulumi.Input[dict[str, Any]] = _resources(planned, cluster)
        swarm = cluster.ref(planned.nodes)
        selected = (spec for name, spec in planned.specs.items() if only is None or name in only)
        self.overlays: dict[str, Network] = {}
        self.stacks = declare_stacks(
            self,
            settings,
            planned,
            swarm,
            shared=replace(Shared.by(selected), handover=handover, homes=homes or {}),
            volumes=(change or StackChange.of(settings, planned, State(), only)).register(swarm, self),
            unlocked=[cluster.autolock],
            only=only,
            overlays=self.overlays,
        )
        cluster.run_after_up([service for stack in self.stacks.values() for service in stack.deployed.values()])
        # `proxmox-swarm up` reads these to remove undeclared services even after a failure, unless a successor failed.
        cleanup = (
            {"successors": handover.successors, "undeclared": [*handover.undeclared]} if handover.undeclared else {}
        )
        self.register_outputs({**cleanup, **command_secrets.outputs(settings)})


def declare_stacks(
    parent: pulumi.Resource,
    settings: Settings,
    planned: Planned,
    base: SwarmRef,
    *,
    shared: Shared,
    volumes: Mapping[str, Volumes],
    unlocked: Sequence[pulumi.Resource],
    only: Collection[str] | None = None,
    overlays: dict[str, Network] | None = None,
) -> dict[str, Stack]:
    """Declare the settings' overlays, secrets and Docker stacks. The overlays wait for ``unlocked``.

    The overlays' resources are added to ``overlays``.
    """
    for warning in planned.warnings:
        pulumi.log.warn(warning, parent)
    ready = base.child_options(parent, *unlocked)
    networks = {
        name: shared.handover.network(name, {**overlay.plain(), "ingress": name == "ingress"}, base, ready)
        for name, overlay in settings.overlays.items()
    }
    if overlays is not None:
        overlays |= networks
    values = _values(settings, parent)
    used = {name for spec in planned.specs.values() for name in spec.external_secrets if name in values}
    secrets = make_secrets({name: Value(values[name]) for name in sorted(used)}, base, parent)
    swarm = replace(base, networks={name: net.network_id for name, net in networks.items()}, secrets=secrets)
    logins = {host: Login(r.username, values[r.password]) for host, r in settings.registries.items()}
    shared, stacks = replace(shared, values=values), dict[str, Stack]()
    for name in (name for name in settings.stacks_in_order if only is None or name in only):
        declared = settings.stacks[name]
        args = StackArgs(
            swarm=swarm,
            file=planned.specs[name],
            registries=logins,
            timeout=declared.timeout,
            after=[stacks[other] for other in declared.after],
        )
        stacks[name] = Stack(name, args, pulumi.ResourceOptions(parent=parent), shared=shared, volumes=volumes[name])
    for stack in stacks.values():
        stack.deploy()
    return stacks


def _values(settings: Settings, parent: pulumi.Resource) -> dict[str, pulumi.Input[str]]:
    """Return the values of all declared secrets, and declare a resource for each generated secret."""
    return {
        name: Generated(name, length=PASSWORD, number=secret.generate, opts=pulumi.ResourceOptions(parent=parent)).value
        if isinstance(secret, Generate)
        else _secret(settings.typed_secret(name) or "")
        for name, secret in settings.secrets.items()
    }


def _secret(text: str) -> pulumi.Output[str]:
    return pulumi.Output.secret(unknown() if text == ENCRYPTED and pulumi.runtime.is_dry_run() else text)


def _resources(planned: Planned, cluster: ClusterNodes) -> pulumi.Input[dict[str, Any]]:
    """Return the capacity totals, using the sizes and labels that this run finds, so that the next run changes nothing."""
    members = cluster.members
    joined = [node for node in planned.nodes if node.name in members]  # Skip offline workers that have never joined.
    labels = {node.name: members[node.name].labels for node in joined if node.ruled}
    described = {node.name: members[node.name].description for node in joined if node.cpu is None or node.measured}
    if not labels and not described:
        return planned.resources
    services = services_of(planned.specs.values())

    def totals(findings: list[Any]) -> dict[str, Any]:
        nodes = [
            n.with_findings(findings[0].get(n.name) or {}, findings[1].get(n.name)).with_last_labels()
            for n in planned.nodes
        ]
        return capacity.totals(services, nodes)

    return pulumi.Output.all(labels, described).apply(totals)
