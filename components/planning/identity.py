"""A Pulumi stack has one cluster, so the declared cluster is the recorded one, whatever its name and parent are."""

from __future__ import annotations

import weakref
from dataclasses import dataclass

import pulumi

from proxmox_swarm.common import hints
from proxmox_swarm.components.base import options
from proxmox_swarm.providers.workarounds import current_run, own_state
from proxmox_swarm.state import Kind, State, Urn

#: The name of the cluster of each run. One process has several runs in unit tests and with the Automation API.
_DECLARED: weakref.WeakKeyDictionary[object, str] = weakref.WeakKeyDictionary()


@dataclass(frozen=True)
class Identity:
    """The name and options with which the cluster and its ``Workloads`` are registered."""

    name: str
    cluster: pulumi.ResourceOptions
    workloads: pulumi.ResourceOptions


def require_first(name: str) -> None:
    """Raise pulumi.RunError if this run has declared a cluster already."""
    if (run := current_run.monitor()) is not None and run in _DECLARED:
        advice = "Call set_mocks before each cluster" if current_run.is_mocked() else "Give each cluster its own stack"
        raise pulumi.RunError(
            f"SwarmCluster {name}: this program has already declared the cluster {_DECLARED[run]}, and a Pulumi stack can "
            f"have only one. {advice}"
        )


def declare(name: str) -> None:
    """Record that this run has its cluster."""
    if (run := current_run.monitor()) is not None:
        _DECLARED[run] = name


def for_up(name: str, opts: pulumi.ResourceOptions, state: State) -> Identity:
    """Return the declared name, with aliases for a changed name or parent. Raises pulumi.RunError if both changed."""
    sibling = options.of_sibling(opts)
    if (recorded := _recorded(state)) is None:
        return Identity(name, opts, sibling)
    renamed, moved = recorded.name != name, _is_moved(recorded, opts)
    if renamed and moved:  # Pulumi would derive wrong aliases for the children whose names start with the new name.
        raise pulumi.RunError(
            f"SwarmCluster {name}: the cluster was named {recorded.name} and had another parent. Change the name with one "
            "`up`, and the parent with the next"
        )
    if renamed or moved:
        opts = opts.merge(pulumi.ResourceOptions(aliases=[str(recorded)]))
    if moved:
        sibling.aliases = [str(component.urn) for component in state.named(Kind.WORKLOADS).values()]
    return Identity(name, opts, sibling)


def for_deploy(name: str, opts: pulumi.ResourceOptions, state: State) -> Identity:
    """Return the recorded name, because ``deploy`` changes only its targets. Raises pulumi.RunError for a new parent."""
    recorded = _recorded(state)
    if recorded is not None and _is_moved(recorded, opts):
        up = hints.up(pulumi.get_stack())
        raise pulumi.RunError(f"SwarmCluster {name} has a new parent, which `deploy` cannot apply. Run `{up}` first")
    return Identity(recorded.name if recorded else name, opts, options.of_sibling(opts))


def _recorded(state: State) -> Urn | None:
    return next((component.urn for component in state.named(Kind.SWARM_CLUSTER).values()), None)


def _is_moved(recorded: Urn, opts: pulumi.ResourceOptions) -> bool:
    """Return whether the types of the cluster's ancestors have changed. A URN does not contain their names."""
    parent = Urn(own_state.wait_for(opts.parent.urn.future()) or "").types if opts.parent is not None else ()
    return recorded.types[:-1] != tuple(kind for kind in parent if kind != Kind.ROOT)
