"""Delete protected nodes and data disks that are no longer declared, once the user names them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.state import Json, name_of, node_of, resources_of
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings

#: Asks a person a question and returns what is typed.
Ask = Callable[[str], str]


def protected(settings: Settings, state: Json) -> list[str]:
    """The protected nodes that are not declared any more, and the VMs of such data disks of declared nodes."""
    found = []
    for resource in resources_of(state):
        if not resource.get("protect") or (node := node_of(resource)) is None:
            continue
        if node not in settings.nodes:
            found.append(node)
        elif settings.nodes[node].data is None and name_of(resource) == holder_name(node):
            found.append(name_of(resource))
    return list(dict.fromkeys(found))


def lift(state: Json, names: Collection[str]) -> bool:
    """Unprotect the resources of these nodes and data disks. Returns whether there were any."""
    changed = False
    for resource in resources_of(state):
        if resource.get("protect") and (node := node_of(resource)) and (node in names or name_of(resource) in names):
            del resource["protect"]
            changed = True
    return changed


@contextmanager
def unprotected(stack: Stack, settings: Settings, state: Json, named: Sequence[str], ask: Ask | None) -> Iterator[None]:
    """Allow deleting the undeclared nodes and disks that are ``named``, or whose names are typed at the prompt.

    Where what follows fails, as when the person says no to the preview, they are protected as before. Raises CommandError.
    """
    going = protected(settings, state)
    disks = {holder_name(node): node for node in settings.nodes if holder_name(node) in going}
    if declared := [node for node in named if node in settings.nodes and node not in disks.values()]:
        raise CommandError(f"{', '.join(declared)} cannot be removed: take it out of `swarm:nodes` or its pool first")
    for node in going:
        if node in named or disks.get(node) in named:
            continue
        lost = f"{node} is not in the settings any more: its VM, its data disk and all volumes there are to be deleted"
        if node in disks:
            lost = f"{node}, the data disk of {disks[node]}, is to be deleted with all volumes on it"
        if ask is None:
            again = f"{hints.command(stack.name, 'up')} --remove {node}"
            raise CommandError(f"{lost}, and it is protected. If that is meant: `{again}`; else declare it again")
        if ask(f"{lost}. Type its name to agree") != node:
            raise CommandError("not confirmed: no node was changed")
    if not going:
        yield
        return
    before = {r["urn"] for r in resources_of(state) if r.get("protect")}
    stack.edit(lambda deployment: lift(deployment, going))
    try:
        yield
    except BaseException:
        stack.edit(lambda deployment: _protect(deployment, before))
        raise


def _protect(state: Json, urns: Collection[str]) -> bool:
    for resource in resources_of(state):
        if resource["urn"] in urns:
            resource["protect"] = True
    return True
