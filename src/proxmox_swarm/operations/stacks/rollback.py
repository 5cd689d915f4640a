"""``stacks rollback``: undo the last deployment of a stack or a service in the swarm.

The Compose files and Pulumi's state do not change. The next refresh detects the older version as drift.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import datetime

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import progress_line
from proxmox_swarm.operations.stacks import lookup
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.runner.run import Confirm, Say, lock_stack
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import State
from proxmox_swarm.state.resource import SIGNATURE
from proxmox_swarm.state.swarm import RecordedService
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.services import undo
from proxmox_swarm.swarm.services.last_deployment import Record
from proxmox_swarm.swarm.services.rollout.rollback import is_rollback_enabled
from proxmox_swarm.swarm.services.service_spec import is_field
from proxmox_swarm.swarm.services.undo import Plan, Step

#: Seconds to wait for a service that the settings do not declare.
TIMEOUT = 600.0
_REASONS = {
    "done": "already rolled back",
    "new": "skipped; it was created or recreated, so it has no previous version",
    "job": "skipped; the previous version of a job or one-shot would run again",
    "overwritten": "cannot roll back: Swarm keeps one previous version, and a restart or scaling has overwritten it",
    "unusable": "cannot roll back",
}


class RollbackRefused(CommandError):
    """Nothing was rolled back, because the listed ``services`` cannot be rolled back."""

    def __init__(self, text: str, services: list[str]) -> None:
        self.services = services
        super().__init__(text)


def rollback(
    stack: Stack, declared: Declaration, name: str, say: Say, confirm: Confirm | None, *, dry_run: bool = False
) -> None:
    """Roll back all services that the last deployment changed, or none. Raises CommandError, OperationError."""
    swarm = declared.inventory.swarm
    stacks = lookup.stacks_by_service(lookup.snapshot(swarm))
    names = lookup.resolve(name, stacks, declared)
    with lock_stack(stack, say) as run:
        plan = undo.plan(swarm, names, records_of(run.state if run else State()))
        for line in _describe(plan, name):
            say(line)
        steps = _steps_to_run(plan, stack.name)
        if dry_run:
            return
        if steps:
            if confirm is not None:
                confirm(f"Roll back {', '.join(step.name for step in steps)} in stack {stack.name}?")
            settings = declared.settings.stacks.get(stacks[names[0]]) if declared.settings else None
            if failed := _run(swarm, steps, settings.timeout if settings else TIMEOUT, say):
                logs = hints.command(stack.name, "logs", "--tail", "50", name)
                raise CommandError(f"the rollback failed; `{logs}` may show why", "\n".join(failed))
    say(f"next: {_next_step(plan, stack.name)}")


def _run(swarm: Swarm, steps: list[Step], timeout: float, say: Say) -> list[str]:
    """Roll back the services, and return a line for each service that is not running afterwards."""
    started, failed = time.monotonic(), []
    say(f"rolling back {', '.join(step.name for step in steps)}")
    try:
        for result in undo.run(swarm, steps, timeout, say):
            status = result.status
            if result.ok:
                say(progress_line("rollback", f"{status.name}: {status.progress}", time.monotonic() - started))
            else:
                failed.append(f"{status.name}: {status.progress}: {status.reason or 'still replacing tasks'}")
    except KeyboardInterrupt:
        say("interrupted: the swarm finishes the rollbacks that have begun. It is safe to run this again")
        raise
    return failed


def records_of(state: State) -> dict[str, Record]:
    """Return the deployment record of each service in the state. Encrypted fields are omitted, so no passphrase is needed."""
    return {name: record for name, service in state.services.items() if (record := _record(service))}


def _record(service: RecordedService) -> Record | None:
    outputs, written = service.outputs, service.written
    deployed = written.get("deployed") or {}
    change = deployed.get("change") or deployed
    if not change.get("at"):
        return None
    stored = {**outputs, **{name: entry.get("live") for name, entry in written.items()}}
    fields = {name: value for name, value in stored.items() if is_field(name)}
    secret = frozenset(name for name in fields if SIGNATURE in str((outputs.get(name), written.get(name))))
    return Record(
        datetime.fromisoformat(change["at"]),
        change.get("run", ""),
        {name: value for name, value in fields.items() if name not in secret},
        secret,
        failed="change" in deployed and "outcome" not in deployed,
        converts_data=not is_rollback_enabled(outputs),
        kept_running=service.kept_running,
    )


def _describe(plan: Plan, name: str) -> Iterator[str]:
    yield f"{name} was last changed at {plan.at.astimezone():%Y-%m-%d %H:%M:%S %Z}"
    for step in plan.steps:
        yield f"  {step.name}: {_REASONS.get(step.verdict, 'rolls back')}"
        yield from (f"      {detail}" for detail in step.details)
        if step.verdict == "back" and step.change.record and step.change.record.converts_data:
            yield (
                "      warning: its failure_action disables automatic rollbacks. "
                "Check that the old version can read the current data"
            )
    if plan.others:
        yield f"  not part of that change, so not rolled back: {', '.join(plan.others)}"


def _steps_to_run(plan: Plan, stack: str) -> list[Step]:
    """Return the steps to run, which is an empty list if the rollback is already done. Raises RollbackRefused."""
    reversible = [step for step in plan.steps if step.verdict == "back"]
    refused = [step for step in plan.steps if step.is_refused]
    if not refused and (reversible or any(step.verdict == "done" for step in plan.steps)):
        return reversible
    names = [step.name for step in refused or plan.steps]
    advice = [f"Declare the earlier version again and run `{hints.up(stack)}`."]
    if reversible:
        advice.append(f"`{hints.command(stack, 'stacks', 'rollback', reversible[0].name)}` rolls back one service.")
    if any(detail.startswith(("secret", "config")) for step in refused for detail in step.details):
        advice.append("`cluster.keepOldVersions: 1` keeps secrets and configs for later rollbacks.")
    raise RollbackRefused(f"cannot roll back {', '.join(names)}, so nothing was changed. {' '.join(advice)}", names)


def _next_step(plan: Plan, stack: str) -> str:
    if any(step.change.record for step in plan.steps if step.verdict in ("back", "done")):
        reason = "the next `up` deploys the newer version again, unless you revert or fix its files"
    else:
        reason = "shows what the next `up` would do"
    return f"{hints.command(stack, 'plan')}    {reason}"
