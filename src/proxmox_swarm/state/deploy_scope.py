"""The resources that ``deploy`` may change. The command computes them, because a program sees no dependencies in the state.

The run has a ``--target`` for each of them, and its program declares no other resource from the settings. That avoids the
failures of ``--target`` with a whole program: a target that depends on a node which is not created yet, and a resource
that is reported as a duplicate because its dependencies have changed (pulumi issue 24303).
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from proxmox_swarm.common import atomic
from proxmox_swarm.compose.compose import StackSpec, services_of
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.model import State
from proxmox_swarm.state.resource import Resource
from proxmox_swarm.state.urn import DYNAMIC, Kind, Urn

_OF_THE_SWARM = (Kind.CLUSTER, Kind.AUTOLOCK, Kind.MEMBER, Kind.UNDECLARED, Kind.GLUSTER_VOLUME)
_SHARED = (Kind.NETWORK, Kind.SECRET, Kind.CONFIG)
_PARTS_OF_THE_CLUSTER = (Kind.VIRTUAL_MACHINE, Kind.MANAGER_QUORUM, Kind.WORKER_POOL)


class Kept(NamedTuple):
    """A resource that the program registers unchanged."""

    urn: str
    parent: str
    custom: bool


@dataclass(frozen=True)
class DeployScope:
    """The scope of one ``deploy``. Resources are given by URN."""

    #: The Docker stacks, the settings' secrets that they use, and the overlays that they need and the swarm lacks.
    stacks: Sequence[str]
    secrets: Sequence[str]
    overlays: Sequence[str]
    targets: Sequence[str]
    #: The targets that are no longer declared.
    removed: Sequence[str]
    #: The resources that the targets refer to.
    needed: Sequence[Kept]
    #: The resources to register after the targets. Pulumi would delete an unregistered one that depends on a target.
    #: The others are those that the program's own resources depend on; see planning/kept.py.
    dependents: Sequence[Kept]
    #: The values of ``--env`` by stack. A preview needs them before they are saved.
    variables: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    #: Whether the user's program has resources that depend on the cluster.
    has_other_resources: bool = False

    @staticmethod
    def of(settings: Settings, specs: Mapping[str, StackSpec], state: State) -> DeployScope:
        """Return the scope for these Docker stacks in an exported state that has a ``Workloads`` component."""
        (top,) = (component.urn for component in state.named(Kind.WORKLOADS).values())
        recorded = {r.urn: r for r in state.resources if not r.pending_deletion}
        stacks = {top.child(Kind.STACK, name) for name in specs}
        own = {urn for urn, resource in recorded.items() if stacks & {urn, resource.parent}}
        used = {name for spec in specs.values() for name in spec.external_secrets} & settings.secrets.keys()
        secrets = used | {registry.password for registry in settings.registries.values()}
        secrets.update(n for s in specs.values() for r in s.builds.values() for n in r.external_secrets.values())
        networks = {name for spec in services_of(specs.values()).values() for name in spec.networks}
        existing = {urn.name for urn in recorded.keys() - own if urn.type == Kind.NETWORK}
        overlays = sorted((settings.overlays.keys() & networks) - existing)

        declared = {urn for spec in specs.values() for urn in _urns(top, spec) if urn in own or urn not in recorded}
        declared |= {top.child(Kind.VOLUMES, name) for name in specs}
        declared |= {top.child(Kind.NETWORK, name) for name in overlays}
        declared |= {top.child(Kind.SECRET, name) for name in used}
        declared |= {top.child(Kind.GENERATED, name) for name in secrets}
        key = top.child(Kind.GENERATED, f"{top.name}-versions")
        declared |= {key} - recorded.keys()
        own |= {urn for urn in _used_only_by(own, recorded) if urn == top.child(Kind.SECRET, urn.name)}
        own |= {key} & _used_only_by(own, recorded) if not used else set()
        targets = own | declared

        dependents = _dependents(targets, recorded)
        needed = {urn for urn, r in recorded.items() if _is_referenced(r, specs.values())}
        needed -= targets | dependents
        theirs = {on for urn, r in recorded.items() if not _is_ours(urn) for on in r.dependencies if _is_ours(on)}
        if theirs:  # The program may ask for these components, which are otherwise copied with the members.
            needed |= {urn for urn in recorded if urn.type in _PARTS_OF_THE_CLUSTER and _is_ours(urn)}
        for urn in needed | dependents | theirs:
            while (urn := recorded[urn].parent) in recorded and _is_ours(urn):
                needed |= {urn} - dependents - targets - {top}
        registered = _with_dependencies(needed, recorded) | targets | ({key} if used else set())
        dependents |= {urn for urn in theirs - registered if recorded[urn].is_dynamic}

        def kept(urns: set[Urn]) -> list[Kept]:
            return [Kept(u, r.parent, r.custom) for u, r in recorded.items() if u in urns]

        names = list(specs), sorted(secrets & settings.secrets.keys()), overlays
        removed = sorted(own - declared)
        return DeployScope(
            *names, sorted(targets), removed, kept(needed), kept(dependents), has_other_resources=bool(theirs)
        )

    @staticmethod
    def read(file: str) -> DeployScope:
        """Return the scope that :meth:`write` stored."""
        values = json.loads(Path(file).read_text())
        return DeployScope(**values | {key: [Kept(*one) for one in values[key]] for key in ("needed", "dependents")})

    def write(self, file: Path) -> None:
        """Store the scope for the program."""
        atomic.write(file, json.dumps(asdict(self)), durable=False)

    @property
    def options(self) -> list[str]:
        """Pulumi's options. They are patterns, because Pulumi rejects a plain URN that matches no resource."""
        return [word for urn in self.targets for word in ("--target", Urn(urn).pattern)]

    def narrow(self, settings: Settings) -> Settings:
        """Return the settings without the other Docker stacks and their objects."""
        stacks = {name: settings.with_variables(self.variables).stacks[name] for name in self.stacks}
        services = {urn.name for urn in map(Urn, self.targets) if urn.type == Kind.SERVICE}
        exceptions = [one for one in settings.policy.exceptions if not one.service or one.service in services]
        return replace(
            settings,
            policy=settings.policy.model_copy(update={"exceptions": exceptions}),
            stacks={n: s.model_copy(update={"after": [*stacks.keys() & s.after]}) for n, s in stacks.items()},
            overlays={name: settings.overlays[name] for name in self.overlays},
            secrets={name: settings.secrets[name] for name in self.secrets},
            secret_commands={name: line for name, line in settings.secret_commands.items() if name in self.secrets},
        )

    def drop_ordering(self, state: State) -> bool:
        """Remove the dependencies on removed resources that only order the stacks, and return whether there were any.

        Pulumi keeps a resource that another one depends on, which is right for a network, secret or config in use.
        """

        def unused_by(resource: Resource) -> set[str]:
            used = json.dumps([resource.inputs.get(key) for key in ("networks", "secrets", "configs")])
            return {urn for urn in map(Urn, self.removed) if urn.type not in _SHARED or f'"{urn.name}' not in used}

        changed = [r for r in state.resources if r.urn not in self.targets and r.drop_references(unused_by(r))]
        return bool(changed)


def _urns(top: Urn, spec: StackSpec) -> Iterator[Urn]:
    """Yield the resources that ``components.stack`` may declare."""
    stack = top.child(Kind.STACK, spec.name)
    names: dict[Kind, Collection[str]] = {
        Kind.SERVICE: spec.services,
        Kind.NETWORK: spec.networks,
        Kind.SECRET: [*spec.secrets, *(f"{spec.name}.{name}" for name in spec.secrets)],
        Kind.CONFIG: [*spec.configs, *(f"{spec.name}.{name}" for name in spec.configs)],
        Kind.GENERATED: [f"{spec.name}-versions"],
        Kind.EXTERNAL: [spec.name],
        Kind.IMAGES: [spec.name] if spec.builds else [],
    }
    yield stack
    yield from (stack.child(kind, name) for kind, listed in names.items() for name in listed)


def _used_only_by(users: Collection[Urn], recorded: Mapping[Urn, Resource]) -> set[Urn]:
    by_others = {needed for urn, resource in recorded.items() if urn not in users for needed in resource.dependencies}
    return {needed for urn in users for needed in recorded[urn].dependencies} - by_others


def _dependents(targets: set[Urn], recorded: Mapping[Urn, Resource]) -> set[Urn]:
    """Return our other resources that depend on a target, directly or not. A state lists dependencies first."""
    found = set(targets)
    for urn, resource in recorded.items():
        if found & {resource.parent, *resource.dependencies}:
            found.add(urn)
    return {urn for urn in found - targets if _is_ours(urn)}


def _with_dependencies(urns: set[Urn], recorded: Mapping[Urn, Resource]) -> set[Urn]:
    found = set(urns)
    for urn, resource in reversed(list(recorded.items())):
        if urn in found:
            found.update(resource.dependencies)
    return found


def _is_ours(urn: Urn) -> bool:
    """Return whether ``SwarmCluster`` registers a resource in `up`. The user's program registers all others in `deploy` too.

    Those include the cluster's parent, and a component or resource that has the cluster as its parent.
    """
    if Kind.WORKLOADS in urn.types or urn.type == Kind.SWARM_CLUSTER:
        return True
    if not urn.within(Kind.SWARM_CLUSTER):
        return False
    child = urn.types[urn.types.index(Kind.SWARM_CLUSTER) + 1]
    return child in _PARTS_OF_THE_CLUSTER or child.startswith(DYNAMIC)


def _is_referenced(resource: Resource, specs: Collection[StackSpec]) -> bool:
    if resource.in_cluster:
        return resource.type in _OF_THE_SWARM
    names: dict[str, set[str]] = {
        Kind.NETWORK: {name for spec in specs for name in (*spec.networks, *spec.external_networks)},
        Kind.SECRET: {name for spec in specs for name in (*spec.secrets, *spec.external_secrets)},
        Kind.CONFIG: {name for spec in specs for name in (*spec.configs, *spec.external_configs)},
    }
    owner = Kind.WORKLOADS if resource.type == Kind.NETWORK else Kind.STACK
    return (
        resource.urn.within(Kind.WORKLOADS)
        and resource.urn.within(owner)
        and resource.name in names.get(resource.type, ())
    )
