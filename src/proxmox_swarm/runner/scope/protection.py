"""Allow deleting protected nodes and data disks that are no longer declared, once the user confirms their names."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.protection import removals

#: Prompts the user and returns the typed text.
Ask = Callable[[str], str]


def require_no_option(stack: str, state: State, what: str) -> None:
    """Raise CommandError if the program protects the cluster. Only the protection of ``proxmox.protect`` is ours to lift."""
    if state.protected_by_option:
        raise CommandError(
            f"cannot delete {what}: the Pulumi program gives the cluster the option protect=True. Nothing was changed. "
            f"Remove that option in a change of its own, run `{hints.up(stack)}`, and then try again"
        )


def remove_protection(state: State, names: Collection[str]) -> bool:
    """Unprotect the resources of these nodes and data disks. Returns whether there were any."""
    changed = False
    for resource in state.resources:
        if resource.protected and (node := resource.node) and (node in names or resource.name in names):
            resource.protected = False
            changed = True
    return changed


@contextmanager
def unprotected(
    stack: Stack, settings: Settings, state: State, named: Sequence[str], ask: Ask | None
) -> Iterator[None]:
    """Allow deleting the undeclared nodes and disks that are ``named``, or whose names are typed at the prompt.

    If the ``with`` block fails, or the user declines the plan, the protection is restored. Raises CommandError.
    """
    undeclared = removals(settings, state)
    disks = {name: node for name, node in undeclared.items() if name != node}
    if declared := [node for node in named if node in settings.nodes and node not in disks.values()]:
        raise CommandError(
            f"cannot remove {', '.join(declared)}: still declared. "
            f"Delete {form(declared, 'it', 'them')} from `nodes` or from the pool first"
        )
    if undeclared:
        require_no_option(stack.name, state, ", ".join(undeclared))
    for node in undeclared:
        if node in named or disks.get(node) in named:
            continue
        warning = f"{node} is no longer declared, so its VM, its data disk and all its volumes will be deleted"
        if node in disks:
            warning = f"{node}, the data disk of {disks[node]}, will be deleted with all volumes on it"
        if ask is None:
            command = f"{hints.command(stack.name, 'up')} --remove {node}"
            raise CommandError(f"{warning}. {node} is protected: run `{command}` to confirm, or declare it again")
        if ask(f"{warning}. Type {node} to confirm") != node:
            raise CommandError("the deletion was not confirmed. No node was changed")
    if not undeclared:
        yield
        return
    before = {r.urn for r in state.resources if r.protected}
    stack.edit(lambda deployment: remove_protection(deployment, undeclared))
    try:
        yield
    except BaseException:
        stack.edit(lambda deployment: _protect(deployment, before))
        raise


def _protect(state: State, urns: Collection[str]) -> bool:
    for resource in state.resources:
        if resource.urn in urns:
            resource.protected = True
    return True
