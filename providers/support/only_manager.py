"""What this run knows about the swarm's only manager, and the guard that keeps its VM until the swarm's state is saved.

``SavedState`` writes here; ``RestoredState`` and the manager's ``Member`` come after it and read. As an input of theirs, the
copy would be in Pulumi's state twice more, for good; and a delete gets no new inputs at all (see ``declared_now``).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import HostError, OperationError
from proxmox_swarm.providers.support.base import Props, target
from proxmox_swarm.providers.support.power_cycle import is_deleted
from proxmox_swarm.swarm.engine.errors import RebuildRefused

if TYPE_CHECKING:
    from proxmox_swarm.swarm.recovery import rebuild

KEPT = (
    "its machine is replaced and continues as the same node, with the swarm's state; meanwhile the swarm has no manager"
)
NOTHING_TO_KEEP = "its machine is replaced; it has no swarm state to keep"


@dataclass
class Declared:
    """The only declared manager, and the copy of its state that Pulumi's state holds.

    ``current``: this run has saved the state, will do so after the preview, or found none. Else ``problem`` may say why not.
    """

    node: str
    address: str
    data_path: str
    copy: rebuild.Copy | None = None
    copy_id: str = ""
    current: bool = False
    problem: OperationError | None = None


declared: Declared | None = None


def is_only(member: Props) -> bool:
    """Whether a recorded member is the swarm's only manager, or is declared to be. An existing host is never rebuilt."""
    if member.get("shared"):
        return False
    node = member["node"]
    alone = [manager["node"] for manager in member["managers"]] == [node]
    return member["role"] == "manager" and (alone or (declared is not None and declared.node == node))


def forget_used_copy(copy_id: str) -> None:
    """The swarm has run since the copy with this id: it is out of date."""
    if declared is not None and declared.copy_id == copy_id:
        declared.copy = None


def require_saved(recorded: Props) -> str:
    """Raise RebuildRefused unless the manager's VM may be deleted; else say what the rebuild does."""
    node = recorded["node"]
    plan = declared if declared is not None and declared.node == node else None
    if (plan is None or plan.copy is None) and is_deleted(recorded):
        return NOTHING_TO_KEEP
    if plan is None:
        cause = "the same run changes which nodes are managers"
        raise _refused(recorded, cause, "Change the managers with one `up`, and rebuild it with the next.")
    for key in ("address", "data_path"):
        if (before := recorded.get(key) or "") != (after := getattr(plan, key)) and key in recorded:
            raise moved(recorded, before, after)
    if plan.current:
        return KEPT
    if plan.copy is not None and (plan.problem is None or isinstance(plan.problem, HostError)):
        return f"{KEPT}; the state is the one saved at {plan.copy.taken}"
    if isinstance(plan.problem, RebuildRefused):
        raise plan.problem
    if plan.problem is not None:
        raise unreadable(recorded, plan.problem)
    cause = "no change of its settings has made this run save the swarm's state, which would be lost"
    raise _refused(recorded, cause, "To rebuild it, raise its `generation`.")


def moved(recorded: Props, before: str, after: str) -> RebuildRefused:
    """The refusal for a changed address."""
    return _refused(
        recorded,
        f"the swarm's state and its workers know it at {before}, which would become {after}",
        "Restore the address. To move the swarm, add a second manager at the new address, with guards: "
        "{evenManagers: true}; then remove this one with the next `up`.",
    )


def unreadable(recorded: Props, problem: OperationError) -> RebuildRefused:
    """The refusal for a machine whose state cannot be read."""
    reason = problem.cause.partition("\n")[0]
    return _refused(
        recorded,
        f"the swarm's state cannot be read from it, and would be lost: {reason}",
        f"If it is off, run `proxmox-swarm start {recorded['node']}`. If it is lost for good, see "
        f"{manual.page('disaster-recovery#all-managers-lost')}.",
    )


def stop_for_rebuild(member: Props) -> None:
    """Stop the manager's engine before its VM is deleted. Raises RebuildRefused, HostError."""
    from proxmox_swarm.swarm.recovery import rebuild

    require_saved(member)
    if declared is not None and declared.copy is not None and not is_deleted(member):
        rebuild.stop(target(member), declared.copy)


def _refused(recorded: Props, cause: str, hint: str) -> RebuildRefused:
    return RebuildRefused(
        "rebuilding the only manager", target=str(target(recorded)), cause=cause, hint=f"{hint} Nothing was changed."
    )
