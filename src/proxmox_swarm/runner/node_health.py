"""Interpret the verdicts that the last refresh recorded for the nodes."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.common.plural import form
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.machines import RecordedVm
from proxmox_swarm.state.swarm import RecordedMember


def unhealthy_nodes(state: State) -> list[str]:
    """Return the nodes whose recorded verdict is not ok. They are updated first, because that cannot cost the quorum.

    Drifted nodes come last. A drifted manager is still voting, so every run would refuse to take it out of service while
    another manager is down. A run that is interrupted between drain and demotion leaves such a manager.
    """
    unhealthy = [member for member in state.all(RecordedMember) if member.verdict != "ok"]
    return [member.name for member in sorted(unhealthy, key=lambda member: member.verdict == "drifted")]


def report_unreachable(settings: Settings, state: State, stack: Stack, excluded: Exclusions, say: Say) -> None:
    """Report unreachable nodes and the command that excludes them, because their steps take minutes to time out."""
    members = state.all(RecordedMember)
    unreachable = [m for m in members if m.verdict == "unreachable" and m.name not in excluded.all_nodes]
    skipped = {host.name for host in settings.hosts.values() if host.may_be_offline}
    waiting = [m.name for m in unreachable if not m.leaderless and m.name not in skipped]
    if _has_lost_quorum(members, waiting, excluded):
        say(f"waiting   {_are_unreachable(waiting)}, so the swarm has no quorum")
        return
    # The run starts these VMs, and the plan lists them.
    off = {vm.name for vm in state.all(RecordedVm) if vm.stopped}
    if waiting := [node for node in waiting if node not in off]:
        without = hints.up(stack.name, [*excluded.requested, *waiting])
        say(
            f"waiting   {_are_unreachable(waiting)}. To continue without {form(waiting, 'it', 'them')}, run `{without}`"
        )


def _are_unreachable(nodes: Sequence[str]) -> str:
    return f"{', '.join(nodes)} {form(nodes, 'is', 'are')} unreachable"


def _has_lost_quorum(members: Sequence[RecordedMember], unreachable: Sequence[str], excluded: Exclusions) -> bool:
    """Return whether the swarm has no quorum because of ``unreachable`` managers.

    The recorded managers can differ from the Raft members, as after `recover`. The refresh is therefore the evidence:
    only a swarm with a leader confirms a member as ok or drifted.
    """
    managers = {m.name for m in members if m.is_manager}
    verdicts = {m.verdict for m in members if m.name not in excluded.all_nodes}
    if not managers & {*unreachable} or verdicts & {"ok", "drifted"}:
        return False
    # Locked managers elect no leader, but they vote once the run has unlocked them.
    return "locked" not in verdicts or 2 * len(managers - {*unreachable}) <= len(managers)
