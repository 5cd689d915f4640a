"""This run's data about the swarm's only manager, and the guard that keeps its VM until the Raft state is saved.

``SavedState`` writes the data, and ``RestoredState`` and the manager's ``Member`` read it later. If the copy were their
input, the Pulumi state would permanently store it twice more. A delete also gets no new inputs (see ``declared_now``).
"""

from __future__ import annotations

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError, OperationError
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Props, target
from proxmox_swarm.providers.nodes.power_cycle import is_deleted
from proxmox_swarm.swarm.engine.errors import RebuildRefused

KEPT = (
    "its machine is replaced and continues as the same node, with the swarm's state; meanwhile the swarm has no manager"
)
NOTHING_TO_KEEP = "its machine is replaced; it has no swarm state to keep"


def is_only_manager(member: Props) -> bool:
    """Return whether a recorded member is, or will be, the only manager. False for an existing host: it is not rebuilt."""
    if member.get("shared") or is_handed_over():
        return False
    node = member["node"]
    declared = provider_run.current.only_manager
    alone = [manager["node"] for manager in member["managers"]] == [node]
    return member["role"] == "manager" and (alone or (declared is not None and declared.node == node))


def is_handed_over() -> bool:
    """Return whether this run changes the managers. A manager is then rebuilt like any other, or refused as the last one."""
    return bool(provider_run.current.declared.former_managers)


def forget_used_copy(copy_id: str) -> None:
    """Discard the copy with this ID. It is out of date, because the swarm has run since the copy was made."""
    declared = provider_run.current.only_manager
    if declared is not None and declared.copy_id == copy_id:
        declared.copy = None


def require_saved(recorded: Props) -> str:
    """Return a description of the rebuild. Raises RebuildRefused if deleting the manager's VM would lose the swarm."""
    node = recorded["node"]
    declared = provider_run.current.only_manager
    plan = declared if declared is not None and declared.node == node else None
    if (plan is None or plan.copy is None) and is_deleted(recorded):
        return NOTHING_TO_KEEP
    if plan is None:
        cause = "the same run changes which nodes are managers"
        raise _refusal(recorded, cause, "Change the managers with one `up`, and rebuild this node with the next.")
    for key in ("address", "data_path"):
        if (before := recorded.get(key) or "") != (after := getattr(plan, key)) and key in recorded:
            raise address_change_error(recorded, before, after)
    if plan.current:
        return KEPT
    if plan.copy is not None and (plan.problem is None or isinstance(plan.problem, HostError)):
        return f"{KEPT}; it uses the state that was saved at {plan.copy.taken}"
    if isinstance(plan.problem, RebuildRefused):
        raise plan.problem
    if plan.problem is not None:
        raise unreadable_state_error(recorded, plan.problem)
    cause = (
        "this run has not saved the swarm's state, because the node's settings are unchanged. The state would be lost"
    )
    raise _refusal(recorded, cause, "To rebuild the node, raise its `generation`.")


def address_change_error(recorded: Props, before: str, after: str) -> RebuildRefused:
    """Return the error that refuses a changed address of the only manager."""
    return _refusal(
        recorded,
        f"its address would change from {before} to {after}, but the swarm's state and the workers use the old address",
        "Restore the address. To move the swarm, declare another node as the manager, and make this node a worker or "
        "remove it.",
    )


def unreadable_state_error(recorded: Props, problem: OperationError) -> RebuildRefused:
    """Return the error that refuses a rebuild when the Raft state cannot be read from the machine."""
    reason = problem.cause.partition("\n")[0]
    return _refusal(
        recorded,
        f"the swarm's state cannot be read from the node, and would be lost: {reason}",
        f"If the VM is off, run `proxmox-swarm start {recorded['node']}`. If it is permanently lost, see "
        f"{manual.page('disaster-recovery#all-managers-lost')}.",
    )


def stop_for_rebuild(member: Props) -> None:
    """Stop the manager's engine before its VM is deleted. Raises RebuildRefused, HostError."""
    from proxmox_swarm.swarm.recovery import rebuild

    require_saved(member)
    declared = provider_run.current.only_manager
    if declared is not None and declared.copy is not None and not is_deleted(member):
        rebuild.stop(target(member), declared.copy)


def _refusal(recorded: Props, cause: str, hint: str) -> RebuildRefused:
    return RebuildRefused(
        "rebuilding the only manager", target=str(target(recorded)), cause=cause, hint=f"{hint} Nothing was changed."
    )
