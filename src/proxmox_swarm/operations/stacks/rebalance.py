"""``rebalance``: restart unevenly spread services, one at a time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from proxmox_swarm.common.plural import counted
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.swarm.services import rebalance as domain


def rebalance(
    stack: str,
    project: Path,
    services: Sequence[str],
    say: Callable[[str], None],
    *,
    dry_run: bool,
    timeout: float,
) -> None:
    """Rebalance the named services, or all uneven services, and report skipped ones. Raises CommandError, OperationError."""
    nodes = read_inventory(stack, project)
    plans = domain.plan(nodes.swarm, services, list(nodes.targets.values()))
    touched = 0
    for plan in plans:
        if plan.skip_reason:
            say(f"{plan.name}: skipped, {plan.skip_reason}{_listed(plan.spread)}")
            continue
        touched += 1
        would = "would restart" if dry_run else "restarting"
        say(f"{plan.name}: uneven{_listed(plan.spread)}; {would} all {counted(plan.tasks, 'task')}, {plan.policy}")
        if dry_run:
            continue
        done = domain.even_out(nodes.swarm, plan, timeout=timeout, report=say)
        rest = (
            "" if done.even else "; STILL UNEVEN: the scheduler skips a node, or new tasks start before old tasks stop"
        )
        say(f"{plan.name}: {done.moved} of {counted(plan.tasks, 'task')} moved: {_changes(done)}{rest}")
    if not touched:
        say("nothing to rebalance" if plans else "there are no services")


def _listed(spread: dict[str, int]) -> str:
    return f" ({', '.join(f'{name} {count}' for name, count in spread.items())})" if spread else ""


def _changes(done: domain.Outcome) -> str:
    names = sorted({*done.before, *done.after})
    pairs = [(name, done.before.get(name, 0), done.after.get(name, 0)) for name in names]
    return ", ".join(f"{name} {old} → {new}" for name, old, new in pairs if old != new) or "task counts are unchanged"
