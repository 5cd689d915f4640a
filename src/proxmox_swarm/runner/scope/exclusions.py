"""Exclude nodes from a run: those on offline Proxmox VE hosts, and those given with ``--exclude``.

Pulumi leaves a resource that ``--exclude`` names unchanged, both live and in the state. It also keeps the resource's
recorded dependencies, even undeclared ones, and rejects a program that declares them after the resource itself (measured
with 3.259.0). Most of these dependencies only order the nodes, so :func:`drop_ordering` removes them from the state first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components.features import BY_TYPE, FEATURES
from proxmox_swarm.runner import machines
from proxmox_swarm.settings.derive import keys_file_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, Resource, State
from proxmox_swarm.state.urn import pattern_within


@dataclass(frozen=True)
class Exclusions:
    """The hosts, nodes and resources that a run leaves unchanged."""

    #: the reason why each Proxmox VE host is unavailable
    hosts: Mapping[str, str] = field(default_factory=dict)
    #: the unavailable host that each node needs
    nodes: Mapping[str, str] = field(default_factory=dict)
    #: the names of all excluded resources
    names: tuple[str, ...] = ()
    #: the nodes that the user excludes with ``--exclude``
    requested: tuple[str, ...] = ()
    #: the current host of each of the ``nodes`` whose VM was started on another host by high availability
    relocated: Mapping[str, str] = field(default_factory=dict)

    def __bool__(self) -> bool:
        """Return whether any node is excluded."""
        return bool(self.all_nodes)

    @property
    def all_nodes(self) -> tuple[str, ...]:
        """All excluded nodes, whether offline or requested."""
        return (*self.nodes, *self.requested)

    @property
    def options(self) -> list[str]:
        """The ``--exclude`` options for Pulumi's ``up``, ``preview``, ``refresh`` and ``destroy``."""
        return options_for(self.names)

    def covers(self, resource: Resource) -> bool:
        """Return whether a resource in the state is excluded."""
        return resource.name in self.names and resource.in_cluster

    def __str__(self) -> str:
        groups = [
            f"{host} {reason}: {', '.join(self._node_label(n) for n, node_host in self.nodes.items() if node_host == host)}"
            for host, reason in self.hosts.items()
            if host in self.nodes.values()
        ]
        return "; ".join([*groups, *([f"on request: {', '.join(self.requested)}"] if self.requested else [])])

    def _node_label(self, node: str) -> str:
        return f"{node} (now on {self.relocated[node]})" if node in self.relocated else node


def options_for(names: Iterable[str]) -> list[str]:
    """Return the Pulumi options that exclude the resources with these names."""
    # A name is not enough: a Docker stack, overlay or secret may have a node's name.
    return [word for name in names for word in ("--exclude", pattern_within(Kind.SWARM_CLUSTER, name))]


def find(settings: Settings, state: State, *, declared: bool = True, exclude: Sequence[str] = ()) -> Exclusions:
    """Return the exclusions for offline Proxmox VE hosts and for the nodes in ``exclude``.

    The hosts in the state are checked, and with ``declared`` also those in the settings. Raises ProxmoxError, and
    CommandError for a node in ``exclude`` that is not declared or not created yet.
    """
    hosts = state.proxmox_hosts
    if declared:
        hosts |= {*machines.declared_hosts(settings).values()}
    located, unusable = machines.locate(settings, hosts)
    offline = on_hosts(state, unusable, located) if hosts else Exclusions()
    relocated = {name: host for name, host in located.items() if offline.nodes.get(name, host) != host}
    return replace(with_requested(settings, state, offline, exclude), relocated=relocated)


def on_hosts(state: State, hosts: Mapping[str, str], located: Mapping[str, str] | None = None) -> Exclusions:
    """Return the exclusions for these offline hosts. ``located`` maps each node to the current host of its VM."""
    nodes = {}
    for node, needed in state.hosts_of_nodes.items():
        if offline := [host for host in [*needed, (located or {}).get(node, "")] if host in hosts]:
            nodes[node] = offline[0]
    proxmox_resources = [r for r in state.resources if r.is_proxmox]
    affected = [r for r in proxmox_resources if r.host in hosts or r.node in nodes]
    return Exclusions(
        hosts, nodes, tuple(dict.fromkeys([*nodes, *(r.name for r in affected), *_features(state, nodes)]))
    )


def with_requested(settings: Settings, state: State, excluded: Exclusions, names: Iterable[str]) -> Exclusions:
    """Add nodes to the exclusions. Raises CommandError for a node that is not declared or not created yet."""
    created = {*state.vm_hosts, *state.members}
    requested = tuple(dict.fromkeys(node for node in names if node not in excluded.nodes))
    for node in requested:
        if node not in settings.nodes or node not in created:
            reason = "its VM has not been created yet" if node in settings.nodes else "it is not declared"
            reason = "it has not joined the swarm yet" if node in settings.hosts else reason
            excludable = ", ".join(name for name in settings.nodes if name in created) or "none"
            raise CommandError(f"{node} cannot be excluded: {reason}. Nodes that can be excluded: {excludable}")
    declared_nodes = [name for name in excluded.nodes if name in settings.nodes]
    names = [*excluded.names, *_resource_names(settings, state, requested), *_declared_names(settings, declared_nodes)]
    return replace(excluded, requested=requested, names=tuple(dict.fromkeys(names)))


def _resource_names(settings: Settings, state: State, nodes: Collection[str]) -> list[str]:
    """Return the names of all resources of these nodes."""
    proxmox_resources = [r.name for r in state.resources if r.is_proxmox and r.node in nodes]
    return [*nodes, *proxmox_resources, *_features(state, nodes), *_declared_names(settings, nodes)]


def _features(state: State, nodes: Collection[str]) -> list[str]:
    """Return the resource names of the nodes' host features. Not all features are named after their node."""
    return [r.name for r in state.resources if r.type in BY_TYPE and r.node in nodes]


def _declared_names(settings: Settings, nodes: Iterable[str]) -> list[str]:
    """Return the names of node resources that may not be in the state yet: holder VMs, host features, SSH keys."""
    holders = [data.holder_name for name in nodes if (data := settings.nodes[name].data)]
    features = [name for node in nodes for feature in FEATURES for name in feature.names(settings, node)]
    return [*holders, *features, *map(keys_file_name, nodes)]


def require_excludable(settings: Settings, state: State, excluded: Exclusions) -> None:
    """Raise CommandError if Pulumi's ``--exclude`` for these nodes would break the state or the swarm."""
    problems = []
    recorded = {(r.type, r.node): r for r in state.resources}
    for name in excluded.all_nodes:
        declared, member = settings.nodes.get(name), recorded.get((Kind.MEMBER, name))
        if declared is None:
            continue
        if (
            member is not None
            and name in settings.vms
            and settings.managers == (declared,)
            and (Kind.RESTORED_STATE, name) not in recorded
        ):
            # The swarm would depend on a resource that was never created, as in the next case.
            problems.append(f"{name} is the only manager and cannot be excluded yet. Run `up` once with it included")
        elif member is None or not (declared.adopted or (Kind.FIRST_BOOT, name) in recorded):
            # Pulumi would still record the resources that depend on the node, and then reject that state as invalid.
            problems.append(
                f"{name} has not joined the swarm yet, so it cannot be excluded. Fix the cause first, or "
                + (
                    f"wait for {excluded.nodes[name]}"
                    if name in excluded.nodes
                    else "remove the node from the settings"
                )
            )
        elif (role := member.inputs.get("role")) != declared.role:
            problems.append(
                f"{name} is a {role} but is declared as a {declared.role}, and the role of an excluded node cannot "
                f"change. Declare it as a {role} until it is reachable"
            )
    if problems:
        raise CommandError("\n".join(problems))


def require_clearable(stack: str, state: State, excluded: Exclusions) -> None:
    """Raise CommandError if an unfinished VM is on an offline host. A later run would treat that VM as complete."""
    for resource in state.pending_creations:
        host = resource.host
        if resource.type == Kind.VM and host in excluded.hosts:
            raise CommandError(
                f"an earlier run was killed while it created {resource.name} on {host}, which "
                f"{excluded.hosts[str(host)]}, so the incomplete VM cannot be removed. "
                f"Retry when {host} is online. If it is permanently lost, run "
                f"`{hints.command(stack, 'forget-host', str(host))}`"
            )


def drop_ordering(state: State, excluded: Exclusions) -> bool:
    """Remove the dependencies of excluded resources on other nodes from a state. Returns whether there were any.

    This is safe: each resource stores its own input values, and the next run that includes it records the dependencies
    again.
    """
    resources = state.resources
    owners = {r.urn: node for r in resources if (node := r.node)}
    changed = False
    for resource in resources:
        if excluded.covers(resource):
            own_node = resource.node
            changed |= resource.drop_references({urn for urn, node in owners.items() if node != own_node})
    return changed
