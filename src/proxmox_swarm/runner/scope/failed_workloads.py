"""Let ``pulumi up`` finish the other resources after a service has failed, and find the services that are down.

Pulumi stops at the first error. With ``--continue-on-error`` it would also continue after a node has failed, and delete
the node that the failed node was meant to replace (pkg/resource/deploy/deployment_executor.go, performPostSteps).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.state import Kind, State, Urn
from proxmox_swarm.swarm.engine.managers import Swarm

#: Options with which the user has already chosen the scope of a run.
_SCOPING = ("--target", "-t", "--exclude", "--continue-on-error", "--plan", "--replace", "--target-replace")


def can_continue(failed: Collection[str], options: Sequence[str]) -> bool:
    """Return whether only resources of Docker stacks failed, and no option limits the scope of the run."""
    scoped = any(word.partition("=")[0] in _SCOPING for word in options)
    return bool(failed) and not scoped and all(Urn(urn).within(Kind.WORKLOADS) for urn in failed)


def options(failed: Collection[str]) -> list[str]:
    """Return options that exclude failed resources and their dependents. That run deletes nothing: see :func:`removals`."""
    # Use patterns, because Pulumi rejects a plain URN that is not in the state, such as that of a failed creation.
    patterns = [Urn(urn).pattern for urn in sorted(failed)]
    return ["--exclude-dependents", *(word for pattern in dict.fromkeys(patterns) for word in ("--exclude", pattern))]


def removals(failed: Collection[str], state: State) -> list[str]:
    """Return ``--target`` options that delete the undeclared services.

    A service is kept if its successor is not deployed yet, or if a remaining resource depends on it.
    """
    waiting = _awaiting_successor(failed, state)
    undeclared = _undeclared(state) - {*failed}
    removable: list[str] = []
    needed: set[str] = set()
    for resource in reversed(state.resources):  # dependents come after their dependencies
        if resource.urn in undeclared - needed and resource.name not in waiting:
            removable.append(resource.urn)
        else:
            needed.update(resource.dependencies)
    return [word for urn in removable for word in ("--target", urn)]


def down_services(before: State, after: State, steps: Mapping[str, str], failed: Collection[str]) -> list[str]:
    """Return the services that this run has left without a running task. ``steps`` has each URN's last finished step.

    If the swarm is unreachable, returns the services that were deleted for a replacement and not recreated.
    """
    from proxmox_swarm.swarm.services import handover  # loads Docker's and the SSH libraries

    def services(urns: Collection[str]) -> set[str]:
        return {urn.name for urn in map(Urn, urns) if urn.type == Kind.SERVICE}

    removed = services([urn for urn, operation in steps.items() if operation == "delete"])
    half_replaced = services([urn for urn, operation in steps.items() if operation in ("delete-replaced", "replace")])
    # Replacing a network also deletes undeclared services, which are not meant to be recreated.
    unwanted = {*services(_undeclared(after)), *_successors(after)} - _awaiting_successor(failed, after)
    half_replaced -= unwanted
    touched = services(failed) | half_replaced
    others = {*before.services} - removed - touched - unwanted
    if not (touched or others) or not after.swarm_id:
        return []
    try:
        return handover.down_services(Swarm(after.manager_targets, after.swarm_id), touched, missing=others)
    except OperationError:
        return sorted(half_replaced)


def _undeclared(state: State) -> set[str]:
    return set(state.workloads.get("undeclared") or ())


def _successors(state: State) -> Mapping[str, Sequence[str]]:
    return state.workloads.get("successors") or {}


def _awaiting_successor(failed: Collection[str], state: State) -> set[str]:
    """Return the undeclared services whose successor is not deployed yet."""
    deployed = {r.name for r in state.resources if r.type == Kind.SERVICE and r.urn not in failed and not r.init_errors}
    return {old for old, names in _successors(state).items() if not deployed.issuperset(names)}
