"""Exclude nodes from a run: those on offline Proxmox VE hosts, and those given with ``--exclude``.

The engine leaves a resource as it is, in reality and in state, where ``--exclude`` names it. It also keeps whatever such a
resource was last recorded to depend on, even what is declared no more, and refuses a program that declares those later
than the resource itself (measured with 3.259.0). Most of that is mere order between nodes, which :func:`drop_ordering`
takes out of the state first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components.features import BY_TYPE, FEATURES
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.state import (
    FIRST_BOOT,
    MEMBER,
    OURS,
    PROXMOX,
    VM,
    Json,
    creating,
    drop_references,
    host_of,
    hosts_of_nodes,
    name_of,
    node_of,
    recorded_hosts,
    resources_of,
    vm_hosts,
)
from proxmox_swarm.settings.derive import keys_file_name
from proxmox_swarm.settings.model import Settings

#: What the URNs of a node's resources have in front of their type; stacks, overlays and secrets may have a node's name.
RESTORED_STATE = f"{OURS}RestoredState"
CLUSTER = "::swarm:index:SwarmCluster$"


@dataclass(frozen=True)
class Exclusions:
    """Offline ``hosts`` with the reason, their ``nodes`` with the host of each, and the ``names`` of all excluded
    resources.

    ``requested`` are nodes that a person excludes (``--exclude``), wherever they are.
    """

    hosts: Mapping[str, str] = field(default_factory=dict)
    nodes: Mapping[str, str] = field(default_factory=dict)
    names: tuple[str, ...] = ()
    requested: tuple[str, ...] = ()
    #: Of ``nodes`` those whose machine another host has meanwhile, with that one: high availability has started it there.
    there: Mapping[str, str] = field(default_factory=dict)

    def __bool__(self) -> bool:
        """Whether anything is excluded."""
        return bool(self.all_nodes)

    @property
    def all_nodes(self) -> tuple[str, ...]:
        """Every excluded node, for whichever reason."""
        return (*self.nodes, *self.requested)

    @property
    def options(self) -> list[str]:
        """The options for the CLI: ``up``, ``preview``, ``refresh`` and ``destroy`` take them alike."""
        return options_for(self.names)

    def covers(self, resource: Json) -> bool:
        """Whether a resource in state is excluded."""
        return name_of(resource) in self.names and CLUSTER in resource["urn"]

    def __str__(self) -> str:
        told = [
            f"{host} {why}: {', '.join(self._told(n) for n, at in self.nodes.items() if at == host)}"
            for host, why in self.hosts.items()
            if host in self.nodes.values()
        ]
        return "; ".join([*told, *([f"on request: {', '.join(self.requested)}"] if self.requested else [])])

    def _told(self, node: str) -> str:
        return f"{node} (on {self.there[node]} now)" if node in self.there else node


def options_for(names: Iterable[str]) -> list[str]:
    """The CLI options that exclude the resources with these names."""
    return [word for name in names for word in ("--exclude", f"**{CLUSTER}**::{name}")]


def find(settings: Settings, state: Json, *, declared: bool = True, exclude: Sequence[str] = ()) -> Exclusions:
    """Find the nodes on offline hosts, both recorded and ``declared`` ones.

    Nodes to ``exclude`` on request come on top. Raises ProxmoxError; CommandError for one that is not there.
    """
    hosts = recorded_hosts(state)
    if declared:
        hosts |= {*machines.declared_hosts(settings).values()}
    located, unusable = machines.locate(settings, hosts)
    offline = on_hosts(state, unusable, located) if hosts else Exclusions()
    there = {name: host for name, host in located.items() if offline.nodes.get(name, host) != host}
    return replace(with_requested(settings, state, offline, exclude), there=there)


def on_hosts(state: Json, hosts: Mapping[str, str], located: Mapping[str, str] | None = None) -> Exclusions:
    """The resources that need these offline hosts. ``located`` is the current host of each node's VM."""
    nodes = {}
    for node, needed in hosts_of_nodes(state).items():
        if offline := [host for host in [*needed, (located or {}).get(node, "")] if host in hosts]:
            nodes[node] = offline[0]
    parts = [r for r in resources_of(state) if r["type"].startswith(PROXMOX)]
    there = [r for r in parts if host_of(r) in hosts or node_of(r) in nodes]
    return Exclusions(hosts, nodes, tuple(dict.fromkeys([*nodes, *map(name_of, there), *_features(state, nodes)])))


def with_requested(settings: Settings, state: Json, excluded: Exclusions, names: Iterable[str]) -> Exclusions:
    """Exclude more nodes. Raises CommandError for one that is not declared or has no machine yet."""
    made = {*vm_hosts(state), *(name_of(r) for r in resources_of(state) if r["type"] == MEMBER)}
    requested = tuple(dict.fromkeys(node for node in names if node not in excluded.nodes))
    for node in requested:
        if node not in settings.nodes or node not in made:
            why = "there is no machine of it yet" if node in settings.nodes else "it is not declared"
            why = "it has not joined the swarm yet" if node in settings.hosts else why
            known = ", ".join(name for name in settings.nodes if name in made) or "none"
            raise CommandError(f"{node} cannot be excluded: {why}. Those that can: {known}")
    here = [name for name in excluded.nodes if name in settings.nodes]
    names = [*excluded.names, *_resource_names(settings, state, requested), *_declared_names(settings, here)]
    return replace(excluded, requested=requested, names=tuple(dict.fromkeys(names)))


def _resource_names(settings: Settings, state: Json, nodes: Collection[str]) -> list[str]:
    """The names of all resources of these nodes."""
    parts = [name_of(r) for r in resources_of(state) if r["type"].startswith(PROXMOX) and node_of(r) in nodes]
    return [*nodes, *parts, *_features(state, nodes), *_declared_names(settings, nodes)]


def _features(state: Json, nodes: Collection[str]) -> list[str]:
    """The names of the nodes' host features. Not all are named after their node."""
    return [name_of(r) for r in resources_of(state) if r["type"] in BY_TYPE and node_of(r) in nodes]


def _declared_names(settings: Settings, nodes: Iterable[str]) -> list[str]:
    """The resources that may not be in the state yet: holders of data disks, host features, SSH keys."""
    holders = [data.holder_name for name in nodes if (data := settings.nodes[name].data)]
    features = [name for node in nodes for feature in FEATURES for name in feature.names(settings, node)]
    return [*holders, *features, *map(keys_file_name, nodes)]


def require_excludable(settings: Settings, state: Json, excluded: Exclusions) -> None:
    """Refuse to exclude nodes where Pulumi's ``--exclude`` would break the state or the swarm. Raises CommandError."""
    problems = []
    made_of = {(r["type"], node_of(r)): r for r in resources_of(state)}
    for name in excluded.all_nodes:
        declared, member = settings.nodes.get(name), made_of.get((MEMBER, name))
        if declared is None:
            continue
        if (
            member is not None
            and name in settings.vms
            and settings.managers == (declared,)
            and (RESTORED_STATE, name) not in made_of
        ):
            # As below: the swarm would depend on a resource that was never created.
            problems.append(f"{name} is the only manager, and cannot be excluded before one `up` has included it")
        elif member is None or not (declared.adopted or (FIRST_BOOT, name) in made_of):
            # The engine would record what depends on it all the same, and refuse that state from then on.
            problems.append(
                f"{name} has not joined the swarm yet, so it cannot be excluded. Fix the cause first, or "
                + (f"wait for {excluded.nodes[name]}" if name in excluded.nodes else "take its line out")
            )
        elif (role := (member.get("inputs") or {}).get("role")) != declared.role:
            problems.append(
                f"{name} is a {role} and declared a {declared.role}: that waits until it answers. "
                f"Declare it a {role} until then"
            )
    if problems:
        raise CommandError("\n".join(problems))


def require_clearable(stack: str, state: Json, excluded: Exclusions) -> None:
    """Refuse to clear an unfinished VM on an offline host: a later run would take it for finished."""
    for resource in creating(state):
        host = host_of(resource)
        if resource["type"] == VM and host in excluded.hosts:
            raise CommandError(
                f"an earlier run was killed while it made {name_of(resource)} on {host}, which "
                f"{excluded.hosts[str(host)]}: what it left there cannot be cleared. "
                f"Run this again when {host} is back; if it is gone for good: "
                f"`{hints.command(stack, 'forget-host', str(host))}`"
            )


def drop_ordering(state: Json, excluded: Exclusions) -> bool:
    """Remove the dependencies of excluded resources on other nodes from a state. Returns whether there were any.

    Nothing real hangs on it: the values are in the resources themselves, and the next run that takes them records it anew.
    """
    resources = resources_of(state)
    owners = {r["urn"]: node for r in resources if (node := node_of(r))}
    changed = False
    for resource in resources:
        if excluded.covers(resource):
            own = node_of(resource)
            changed |= drop_references(resource, {urn for urn, node in owners.items() if node != own})
    return changed
