"""Compare the volumes of the declared Docker stacks with the state, so that a preview names the data at risk."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from typing import Any

import pulumi

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.base.own_swarm import takes_over_swarm
from proxmox_swarm.components.docker_stacks.data_plan import DataPlan, Proposals
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose import full_names
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.compose.capacity.constraints import allowed_nodes, likely_nodes
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, removed_stacks
from proxmox_swarm.providers.base import live_swarm
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.swarm import RecordedService, RecordedVolumes
from proxmox_swarm.swarm.data import volume_names
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


@dataclass(frozen=True)
class StackChange:
    """The volumes of the settings' Docker stacks before this run (from the state) and after it (as declared)."""

    before: Declaration
    after: Declaration
    #: The ``Volumes`` resources in the state, by stack.
    records: Mapping[str, RecordedVolumes]
    planned: Planned

    @staticmethod
    def of(settings: Settings, planned: Planned, state: State, only: Collection[str] | None) -> StackChange:
        """Return the change. ``only`` names the stacks whose services are deployed. None means all stacks."""
        adopted = {node.name for node in planned.nodes if node.adopted}
        before, stacks = as_recorded(state, adopted), {}
        for name, declared in settings.stacks.items():
            prefix, services = declared.renamed_from or name, list(planned.specs[name].service_specs.values())
            earlier = before.predecessors(name, prefix, settings.stacks)
            owned = {volume: owner for stack in earlier for volume, owner in stack.owned.items()}
            owned |= volume_names.owned_by(services)
            down = only is not None and name not in only
            stacks[name] = StackVolumes(prefix, declared.remove_volumes, owned, services, down)
        after = replace(_declaration(stacks, planned.nodes_as_read), shared=[mount.path for mount in settings.mounts])
        after = replace(after, deleted=state.vms.keys() - settings.nodes.keys())
        return StackChange(replace(before, shared=after.shared), after, state.volumes, planned)

    def check(self, settings: Settings, state: State, run: RunOptions, other_stacks: Collection[str] = ()) -> Proposals:
        """Announce what happens to data, and return the proposed homes. ``other_stacks`` are those that `deploy` omits.

        Raises RunError for a change that would separate a service from its data.
        """
        if run.rules_refuse:
            enforce(map(Finding.refusal, self._wrong_renames(settings)))
        plan = DataPlan(self.before, self.after, state.services, self.planned.specs.values(), settings.secrets)
        if plan.is_routine:
            return {}
        live, nodes = _survey(settings, state, run.excluded), self.planned.nodes_as_read
        if live:
            enforce(self._taken_names(live, other_stacks), refuse=run.rules_refuse)
        plan.make(
            live,
            {node.name: node.as_listed() for node in nodes},
            {
                name: allowed_nodes(spec, nodes, live.nodes if live else {})
                for name, spec in self.after.services.items()
            },
            data_disks=[name for name, node in settings.vms.items() if node.data],
            stack=settings.stack,
        )
        plan.report(self._without_secrets, refuse=run.rules_refuse)
        return plan.proposals

    def _taken_names(self, live: Survey, other_stacks: Collection[str]) -> Iterator[Finding]:
        declared = {*self.before.stacks, *self.after.stacks, *other_stacks}
        deployed, running = self.before.services.values(), live.services.values()
        for stack in self.planned.specs.values():
            found = full_names.with_other_projects(full_names.Derived.of(stack), deployed, running, declared)
            yield from (refusal.masked(stack.without_hidden) for refusal in found)

    def _without_secrets(self, text: str) -> str:
        return reduce(lambda rest, spec: spec.without_hidden(rest), self.planned.specs.values(), text)

    def register(self, swarm: SwarmRef, parent: pulumi.Resource) -> dict[str, Volumes]:
        """Declare a ``Volumes`` resource for each declared Docker stack, including the stacks that are down."""
        for name, stack in removed_stacks(self.before, self.after).items():
            if name not in self.records and stack.remove and stack.owned:
                services = [spec.name for spec in stack.services]
                self._register(name, replace(stack, remove=False), swarm, parent, services)
        for name, record in self.records.items():
            # Keep the resource, because its deletion would show as a change in the next preview.
            if record.removed_services and name not in self.after.stacks:
                done = StackVolumes(name, remove=False, owned={})
                self._register(name, done, swarm, parent, record.removed_services)
        return {name: self._register(name, stack, swarm, parent) for name, stack in self.after.stacks.items()}

    def _register(
        self, name: str, stack: StackVolumes, swarm: SwarmRef, parent: pulumi.Resource, removed: Sequence[str] = ()
    ) -> Volumes:
        def as_secret_if_hidden(value: Any) -> Any:
            hidden = any(spec.hides(value) for spec in self.planned.specs.values())
            return pulumi.Output.secret(value) if hidden else value

        kept = self.after.kept if removed else {v for spec in stack.services for v in volume_names.mounted_by(spec)}
        return Volumes(
            name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            nodes=swarm.nodes,
            prefix=stack.prefix,
            owned=as_secret_if_hidden(dict(stack.owned)),
            kept=as_secret_if_hidden(sorted(kept)),
            remove=stack.remove,
            removed_services=removed,
            opts=swarm.child_options(parent),
        )

    def _wrong_renames(self, settings: Settings) -> Iterator[str]:
        before, removed = self.before.stacks, removed_stacks(self.before, self.after)
        prefixes = {stack.prefix for stack in before.values()}
        removed_prefixes = sorted(stack.prefix for stack in removed.values() if stack.owned)
        for name, declared in settings.stacks.items():
            former, key = declared.renamed_from, f"stacks.{name}.renamedFrom"
            if former is None:
                if name in before and before[name].prefix != name and before[name].owned:
                    yield (
                        f"the volumes of stack {name} are named {before[name].prefix}_…, and without {key} the stack "
                        f"would start with empty volumes. Set that key to {before[name].prefix} again, or to {name} if "
                        "you want empty volumes"
                    )
            elif former in removed:
                yield (
                    f"{key} is {former}, but that stack was itself renamed, and its volumes are named "
                    f"{removed[former].prefix}_…. Set the key to {removed[former].prefix}"
                )
            elif removed_prefixes and name not in before and former not in (*prefixes, name):
                yield (
                    f"{key} is {former}, but no stack has volumes with that prefix. Set the key to "
                    f"{' or '.join(removed_prefixes)}, or remove the other stacks with one `up` and add {name} with the next"
                )


def as_recorded(state: State, adopted: Collection[str] = ()) -> Declaration:
    """Return the settings' Docker stacks and the nodes, as recorded in the state."""
    services: dict[str, list[ServiceSpec]] = {}
    # An older state has no ``Volumes`` resources, and stores this setting in each service.
    removing = set()
    own = {service.name: service for service in state.all(RecordedService) if service.urn.within(Kind.WORKLOADS)}
    for service in own.values():
        if (spec := recorded_spec(service.outputs)).name and spec.stack:
            services.setdefault(spec.stack, []).append(spec)
            removing |= {spec.stack} if service.removes_volumes else set()
    stacks = {
        name: StackVolumes(name, name in removing, volume_names.owned_by(specs), specs)
        for name, specs in services.items()
    }
    for name, record in state.volumes.items():
        if not record.removed_services:
            stacks[name] = StackVolumes(record.prefix, record.remove, record.owned, services.get(name, ()))
    nodes = [
        DeclaredNode(name, *member.declared, 0, 0, name in adopted, member.imported_as or None)
        for name, member in state.members.items()
    ]
    return _declaration(stacks, nodes)


def _declaration(stacks: Mapping[str, StackVolumes], nodes: Sequence[DeclaredNode]) -> Declaration:
    specs = Declaration(stacks).services
    places = {name: [node.name for node in likely_nodes(spec, nodes)] for name, spec in specs.items()}
    return Declaration(stacks, places, [node.name for node in nodes if node.availability != "active"])


def _survey(settings: Settings, state: State, excluded: Collection[str]) -> Survey | None:
    """Read the swarm, also one that this run imports. Return None if there is none, or if it cannot be reached."""
    if not (state.swarm_id or takes_over_swarm(settings)) or not has_credentials(settings):
        return None
    logins = Logins.of(settings, state).without(excluded)
    return live_swarm.survey(logins.managers, logins.nodes.values(), state.swarm_id)
