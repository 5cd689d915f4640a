"""Compare the volumes of the declared Docker stacks with the state, so that a preview names the data at risk."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from typing import Any

import pulumi

from proxmox_swarm.components.internal.recorded import DYNAMIC_TYPE_PREFIX, Outputs, Recorded
from proxmox_swarm.components.internal.workloads import data_plan
from proxmox_swarm.components.internal.workloads.data_plan import DataPlan, Proposals
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.internal.workloads.workload_checks import takes_over_swarm
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.compose.capacity.constraints import allowed_nodes, likely_nodes
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, removed_stacks
from proxmox_swarm.providers.support import live_swarm
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects import volume_names
from proxmox_swarm.swarm.services.data_survey import Survey

_WORKLOADS = "::swarm:index:Workloads$"


@dataclass(frozen=True)
class StackChange:
    """The volumes of the settings' Docker stacks before this run (from the state) and after it (as declared)."""

    before: Declaration
    after: Declaration
    #: The outputs of the ``Volumes`` resources in the state, by stack.
    records: Mapping[str, Outputs]
    planned: Planned

    @staticmethod
    def of(settings: Settings, planned: Planned, recorded: Recorded, only: Collection[str] | None) -> StackChange:
        """Return the change. ``only`` names the stacks whose services are deployed. None means all stacks."""
        adopted = {node.name for node in planned.nodes if node.adopted}
        before, stacks = as_recorded(recorded, adopted), {}
        for name, declared in settings.stacks.items():
            prefix, services = declared.renamed_from or name, list(planned.specs[name].services.values())
            earlier = before.predecessors(name, prefix, settings.stacks)
            owned = {volume: owner for stack in earlier for volume, owner in stack.owned.items()}
            owned |= volume_names.owned_by(services)
            down = only is not None and name not in only
            stacks[name] = StackVolumes(prefix, declared.remove_volumes, owned, services, down)
        after = replace(_declaration(stacks, planned.nodes_as_read), shared=[mount.path for mount in settings.mounts])
        after = replace(after, deleted=recorded.vms.keys() - settings.nodes.keys())
        return StackChange(replace(before, shared=after.shared), after, _outputs_by_name(recorded, "Volumes"), planned)

    async def check(self, settings: Settings, recorded: Recorded, run: RunOptions) -> Proposals:
        """Announce what happens to data, and return the proposed homes.

        Raises RunError for a change that would separate a service from its data.
        """
        problems = list(self._wrong_renames(settings))
        if problems and run.rules_refuse:
            raise pulumi.RunError("\n".join(f"{problem}. Nothing was changed" for problem in problems))
        plan = DataPlan(self.before, self.after, data_plan.recorded_services(recorded))
        if plan.is_routine:
            return {}
        live, nodes = await asyncio.to_thread(_survey, settings, recorded, run.excluded), self.planned.nodes_as_read
        await asyncio.to_thread(
            plan.make,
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

    def _without_secrets(self, text: str) -> str:
        return reduce(lambda rest, spec: spec.without_hidden(rest), self.planned.specs.values(), text)

    def register(self, swarm: SwarmRef, parent: pulumi.Resource) -> dict[str, Volumes]:
        """Declare a ``Volumes`` resource for each declared Docker stack, including the stacks that are down."""
        for name, stack in removed_stacks(self.before, self.after).items():
            if name not in self.records and stack.remove and stack.owned:
                services = [spec["Name"] for spec in stack.services]
                self._register(name, replace(stack, remove=False), swarm, parent, services)
        for name, record in self.records.items():
            # Keep the resource, because its deletion would show as a change in the next preview.
            if record.get("removed_services") and name not in self.after.stacks:
                done = StackVolumes(name, remove=False, owned={})
                self._register(name, done, swarm, parent, record["removed_services"])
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


def as_recorded(recorded: Recorded, adopted: Collection[str] = ()) -> Declaration:
    """Return the settings' Docker stacks and the nodes, as recorded in the state."""
    services: dict[str, list[Json]] = {}
    # An older state has no ``Volumes`` resources, and stores this setting in each service.
    removing = set()
    for outputs in _outputs_by_name(recorded, "Service").values():
        spec = data_plan.recorded_spec(outputs)
        if "Name" in spec and (stack := data_plan.stack_of(spec)):
            services.setdefault(stack, []).append(spec)
            removing |= {stack} if outputs.get("volumes") == "remove" else set()
    stacks = {
        name: StackVolumes(name, name in removing, volume_names.owned_by(specs), specs)
        for name, specs in services.items()
    }
    for name, record in _outputs_by_name(recorded, "Volumes").items():
        if not record.get("removed_services"):
            stacks[name] = StackVolumes(
                record["prefix"], record["remove"], record.get("owned") or {}, services.get(name, ())
            )
    members = {name: {**member, **(member.get("declared") or {})} for name, member in recorded.of("Member").items()}
    nodes = [
        DeclaredNode(
            name,
            m["role"],
            m["availability"],
            m.get("labels") or {},
            0,
            0,
            name in adopted,
            m.get("imported_as") or None,
        )
        for name, m in members.items()
    ]
    return _declaration(stacks, nodes)


def _declaration(stacks: Mapping[str, StackVolumes], nodes: Sequence[DeclaredNode]) -> Declaration:
    specs = Declaration(stacks).services
    places = {name: [node.name for node in likely_nodes(spec, nodes)] for name, spec in specs.items()}
    return Declaration(stacks, places, [node.name for node in nodes if node.availability != "active"])


def _outputs_by_name(recorded: Recorded, kind: str) -> dict[str, Outputs]:
    """Return the outputs of one kind of resource, by name. Skip the Docker stacks that a user's program adds."""
    split = ((*urn.rpartition("::"), entry) for urn, entry in recorded.resources.items())
    return {
        name: e["outputs"]
        for path, _, name, e in split
        if _WORKLOADS in path and path.endswith(f"{DYNAMIC_TYPE_PREFIX}{kind}")
    }


def _survey(settings: Settings, recorded: Recorded, excluded: Collection[str]) -> Survey | None:
    """Read the swarm, also one that this run imports. Return None if there is none, or if it cannot be reached."""
    logins = {name: member for name, member in recorded.of("Member").items() if member.get("host_key")}
    for name, node in settings.nodes.items():
        # A host's login may change in this run, and an imported VM is not in the state yet.
        if name in settings.hosts or (node.adopted and not recorded.swarm_id):
            login = {"node": name, "address": node.address, "user": node.user, "host_key": node.host_key}
            logins[name] = {"role": node.role, **logins.get(name, {}), **login, "ssh_port": node.port}
    nodes = [login for name, login in logins.items() if name not in excluded]
    managers = [login for login in nodes if login["role"] == "manager"]
    has_swarm = recorded.swarm_id or takes_over_swarm(settings)
    return (
        live_swarm.survey(managers, nodes, recorded.swarm_id)
        if has_swarm and managers and has_credentials(settings)
        else None
    )
