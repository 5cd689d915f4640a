"""The volumes of the declared stacks, compared with the state: a preview names those whose data is concerned."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import pulumi

from proxmox_swarm.components.internal.recorded import OURS, Outputs, Recorded
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, notices, removed_stacks
from proxmox_swarm.providers.support.base import target
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects import volume_names, volumes
from proxmox_swarm.swarm.services import service_spec
from proxmox_swarm.swarm.services.labels import STACK

if TYPE_CHECKING:  # commands import this module, and do not need the Proxmox VE SDK
    from proxmox_swarm.components.internal.workloads.planned import Planned

_WORKLOADS = "::swarm:index:Workloads$"
#: The fields of a service that say which volumes it mounts, and on which nodes.
_FIELDS = ("name", "labels", "mounts", "constraints", "mode", "replicas")
#: How a secret looks in an exported state (sdk/go/common/resource/sig).
_SIGNATURE = "4dabf18193072939515e22adb298388d"


@dataclass(frozen=True)
class StackChange:
    """The stacks of the settings, as recorded and as declared."""

    before: Declaration
    after: Declaration
    #: the outputs of the recorded ``Volumes`` resources, by stack
    records: Mapping[str, Outputs]
    planned: Planned

    @staticmethod
    def of(settings: Settings, planned: Planned, recorded: Recorded, only: Collection[str] | None) -> StackChange:
        """``only`` names the stacks whose services are deployed; without it all are."""
        adopted = {node.name for node in planned.nodes if node.adopted}
        before, stacks = as_recorded(recorded, adopted), {}
        for name, declared in settings.stacks.items():
            prefix, services = declared.renamed_from or name, list(planned.specs[name].services.values())
            earlier = before.predecessors(name, prefix, settings.stacks)
            owned = {volume: owner for stack in earlier for volume, owner in stack.owned.items()}
            owned |= volume_names.owned_by(services)
            down = only is not None and name not in only
            stacks[name] = StackVolumes(prefix, declared.remove_volumes, owned, services, down)
        return StackChange(before, Declaration(stacks, planned.nodes_as_read), _named(recorded, "Volumes"), planned)

    async def check(self, settings: Settings, recorded: Recorded, run: RunOptions) -> None:
        """Log what happens to volumes. Raises RunError for a rename that would separate a stack from its data."""
        problems = list(self._wrong_renames(settings))
        if problems and run.rules_refuse:
            raise pulumi.RunError("\n".join(f"{problem}. Nothing was changed" for problem in problems))
        hosts = [target(h) for name, h in recorded.of("HostState").items() if name not in run.excluded]
        wiped = dict(_wiped(settings, recorded))
        for notice in await asyncio.to_thread(notices, self.before, self.after, wiped, lambda: volumes.listings(hosts)):
            text = str(notice)
            for spec in self.planned.specs.values():
                text = spec.without_hidden(text)
            (pulumi.log.warn if notice.warning else pulumi.log.info)(text)

    def register(self, swarm: SwarmRef, parent: pulumi.Resource) -> dict[str, Volumes]:
        """A ``Volumes`` resource for each declared stack, also for one that is down."""
        for name, stack in removed_stacks(self.before, self.after).items():
            if name not in self.records and stack.remove and stack.owned:
                services = [spec["Name"] for spec in stack.services]
                self._register(name, replace(stack, remove=False), swarm, parent, services)
        for name, record in self.records.items():
            # It stays: its deletion would be a change in the next preview.
            if record.get("removed_services") and name not in self.after.stacks:
                done = StackVolumes(name, remove=False, owned={})
                self._register(name, done, swarm, parent, record["removed_services"])
        return {name: self._register(name, stack, swarm, parent) for name, stack in self.after.stacks.items()}

    def _register(
        self, name: str, stack: StackVolumes, swarm: SwarmRef, parent: pulumi.Resource, removed: Sequence[str] = ()
    ) -> Volumes:
        def guarded(value: Any) -> Any:
            hidden = any(spec.hides(value) for spec in self.planned.specs.values())
            return pulumi.Output.secret(value) if hidden else value

        kept = self.after.kept if removed else {v for spec in stack.services for v in volume_names.mounted_by(spec)}
        return Volumes(
            name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            nodes=swarm.nodes,
            prefix=stack.prefix,
            owned=guarded(dict(stack.owned)),
            kept=guarded(sorted(kept)),
            remove=stack.remove,
            removed_services=removed,
            opts=swarm.inside(parent),
        )

    def _wrong_renames(self, settings: Settings) -> Iterator[str]:
        before, removed = self.before.stacks, removed_stacks(self.before, self.after)
        prefixes = {stack.prefix for stack in before.values()}
        gone = sorted(stack.prefix for stack in removed.values() if stack.owned)
        for name, declared in settings.stacks.items():
            first, key = declared.renamed_from, f"stacks.{name}.renamedFrom"
            if first is None:
                if name in before and before[name].prefix != name and before[name].owned:
                    yield (
                        f"the volumes of stack {name} are called {before[name].prefix}_…, and without {key} it would "
                        f"start with empty ones. Set it to {before[name].prefix} again, or to {name} for empty volumes"
                    )
            elif first in removed:
                yield (
                    f"{key} is {first}, but that stack was renamed before, and its volumes are called "
                    f"{removed[first].prefix}_…. Set it to {removed[first].prefix}"
                )
            elif gone and name not in before and first not in (*prefixes, name):
                yield (
                    f"{key} is {first}, but no stack has volumes of that name. Set it to {' or '.join(gone)}, or "
                    f"add {name} in a later `up` than the removal of other stacks"
                )


def as_recorded(recorded: Recorded, adopted: Collection[str] = ()) -> Declaration:
    """The stacks of the settings and the nodes, as the state has them."""
    services: dict[str, list[Json]] = {}
    # A state without ``Volumes`` resources has the setting in each service.
    removing = set()
    for outputs in _named(recorded, "Service").values():
        fields = {key: value for key in _FIELDS if (value := plain(outputs.get(key))) is not None}
        fields = {key: value for key, value in fields.items() if not (isinstance(value, dict) and _SIGNATURE in value)}
        if "name" in fields and (stack := fields.get("labels", {}).get(STACK)):
            services.setdefault(stack, []).append(service_spec.spec_of(fields))
            removing |= {stack} if outputs.get("volumes") == "remove" else set()
    stacks = {
        name: StackVolumes(name, name in removing, volume_names.owned_by(specs), specs)
        for name, specs in services.items()
    }
    for name, record in _named(recorded, "Volumes").items():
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
    return Declaration(stacks, nodes)


def _named(recorded: Recorded, kind: str) -> dict[str, Outputs]:
    """Resources of the settings' stacks, without those of stacks that a user's program adds."""
    split = ((*urn.rpartition("::"), entry) for urn, entry in recorded.resources.items())
    return {name: e["outputs"] for path, _, name, e in split if _WORKLOADS in path and path.endswith(f"{OURS}{kind}")}


def _wiped(settings: Settings, recorded: Recorded) -> Iterator[tuple[str, str]]:
    """The nodes that lose their volumes, each with the reason. ``HostState`` reports a rebuild without a data disk."""
    vms = recorded.vms
    for name, host in recorded.of("HostState").items():
        if host.get("shared"):  # an existing host keeps its volumes
            continue
        if (node := settings.nodes.get(name)) is None:
            yield name, "the node is removed"
        elif node.data is None and holder_name(name) in vms and (host.get("disk") or {}).get("volumes"):
            yield name, "its data disk is deleted"
