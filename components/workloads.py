"""``Workloads``: the overlay networks, secrets and stacks that a stack's settings declare."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

import pulumi

from proxmox_swarm.components.internal import command_secrets
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.internal.workloads.contents import Value, make_secrets
from proxmox_swarm.components.internal.workloads.handover import Handover
from proxmox_swarm.components.internal.workloads.planned import Planned, plan
from proxmox_swarm.components.internal.workloads.shared_objects import Shared
from proxmox_swarm.components.internal.workloads.volumes import StackChange
from proxmox_swarm.components.login import Login
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.compose import capacity
from proxmox_swarm.providers.workloads.generated import Generated
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.schema import Generate

PASSWORD = 32


class Workloads(pulumi.ComponentResource):
    """What runs in the swarm: each stack after its members and after the stacks it names.

    ``only`` names the stacks that there are to be, with those they come after; without it all are. Whoever has them
    ``planned`` before there is a cluster changes nothing where one of them is refused.
    """

    def __init__(
        self,
        settings: Settings,
        cluster: SwarmCluster,
        only: Collection[str] | None = None,
        opts: pulumi.ResourceOptions | None = None,
        *,
        planned: Planned | None = None,
        change: StackChange | None = None,
        handover: Handover | None = None,
    ) -> None:
        super().__init__("swarm:index:Workloads", "workloads", None, opts)
        self._settings = settings
        planned = planned or plan(settings)
        specs = planned.specs
        for warning in planned.warnings:
            pulumi.log.warn(warning, self)
        #: what the nodes have and what the services ask for
        self.resources: pulumi.Input[dict[str, Any]] = _resources(planned, cluster)
        bare = cluster.ref(planned.nodes)
        ready = bare.inside(self, cluster.autolock)
        handover = handover or Handover()
        networks = {
            name: handover.network(name, {**overlay.plain(), "ingress": name == "ingress"}, bare, ready)
            for name, overlay in settings.overlays.items()
        }
        values = self._values()
        used = {name for spec in specs.values() for name in spec.external_secrets if name in values}
        secrets = make_secrets({name: Value(values[name]) for name in sorted(used)}, bare, self)
        swarm = replace(bare, networks={name: net.network_id for name, net in networks.items()}, secrets=secrets)
        logins = {host: Login(r.username, values[r.password]) for host, r in settings.registries.items()}
        wanted = [name for name in settings.stacks_in_order if only is None or name in only]
        shared = replace(Shared.by(specs[name] for name in wanted), handover=handover)
        volumes = (change or StackChange.of(settings, planned, Recorded(), only)).register(bare, self)
        self.stacks: dict[str, Stack] = {}
        for name in wanted:
            declared = settings.stacks[name]
            args = StackArgs(
                swarm=swarm,
                file=specs[name],
                registries=logins,
                timeout=declared.timeout,
                after=[self.stacks[other] for other in declared.after],
            )
            self.stacks[name] = Stack(
                name, args, pulumi.ResourceOptions(parent=self), shared=shared, volumes=volumes[name]
            )
        for stack in self.stacks.values():
            stack.deploy()
        cluster.run_after_up([service for stack in self.stacks.values() for service in stack.deployed.values()])
        # For `proxmox-swarm up`, which removes these after a failure too, unless a successor has failed.
        left = {"successors": handover.successors, "undeclared": [*handover.undeclared]} if handover.undeclared else {}
        self.register_outputs({**left, **command_secrets.outputs(settings)})

    def _values(self) -> dict[str, pulumi.Input[str]]:
        """The values of all declared secrets; random ones are generated."""
        return {
            name: Generated(
                name, length=PASSWORD, number=secret.generate, opts=pulumi.ResourceOptions(parent=self)
            ).value
            if isinstance(secret, Generate)
            else pulumi.Output.secret(self._settings.typed_secret(name) or "")
            for name, secret in self._settings.secrets.items()
        }


def _resources(planned: Planned, cluster: SwarmCluster) -> pulumi.Input[dict[str, Any]]:
    """The totals, with the sizes and labels that members find in this run: the next run would otherwise change them."""
    members = cluster.members
    joined = [node for node in planned.nodes if node.name in members]  # without workers that have always been offline
    labels = {node.name: members[node.name].labels for node in joined if node.ruled}
    described = {node.name: members[node.name].description for node in joined if node.cpu is None or node.measured}
    if not labels and not described:
        return planned.resources
    services = {name: body for spec in planned.specs.values() for name, body in spec.services.items()}

    def totals(found: list[Any]) -> dict[str, Any]:
        nodes = [n.with_findings(found[0].get(n.name) or {}, found[1].get(n.name)).as_read() for n in planned.nodes]
        return capacity.totals(services, nodes)

    return pulumi.Output.all(labels, described).apply(totals)
