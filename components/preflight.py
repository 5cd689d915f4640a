"""Refusals of what would lose data or is known to fail. They run before any resource is registered, so every way of
starting Pulumi gets them.

Where plain Pulumi cannot make a change safely, the refusal names the command that can.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pulumi
import pulumi.runtime

from proxmox_swarm.components.internal import host_admission, host_logins
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.internal.workloads import bind_sources, early_checks, handover, workload_checks
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.machines.proxmox import preflight as vms
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions


async def check(
    settings: Settings,
    recorded: Recorded,
    run: RunOptions,
    endpoint: str,
    planned: Planned | None = None,
    taken_over: handover.Handover | None = None,
) -> None:
    """Warn about what needs attention, and raise RunError with one line for each reason to refuse the run."""
    problems = await vms.names_and_hosts(settings, recorded, run.excluded, endpoint)
    # A renamed host looks like a move of everything on it, so its advice comes alone.
    problems = problems or [*vms.moved_data_disks(settings, recorded), *_swapped_managers(settings, recorded)]
    problems = problems or await host_logins.problems(settings, recorded, run.excluded)
    problems = problems or await host_admission.problems(settings, recorded, run.excluded)
    if not problems and not run.prepared:
        problems = [*vms.protected(settings, recorded), *vms.abandoned_rebuilds(settings, recorded)]
    if planned is not None:
        for words, is_new in await asyncio.to_thread(workload_checks.examine, settings, planned, recorded, run.stacks):
            if is_new:
                problems.append(words)
            else:
                pulumi.log.warn(words)
        for words in await asyncio.to_thread(bind_sources.warnings, settings, planned, recorded, run.stacks):
            pulumi.log.warn(words)
    if taken_over is not None:
        problems += await asyncio.to_thread(handover.obstacles, taken_over, recorded)
        if planned is not None:
            problems += await asyncio.to_thread(
                early_checks.objections, settings, planned, recorded, taken_over, run.stacks
            )
    if problems and run.rules_refuse:
        raise pulumi.RunError("\n".join(f"{problem}. Nothing was changed" for problem in dict.fromkeys(problems)))
    for problem in problems:
        pulumi.log.warn(problem)


def _swapped_managers(settings: Settings, recorded: Recorded) -> Iterator[str]:
    """A new manager joins through the declared managers, so one of them must have the swarm's state already."""
    members = recorded.of("Member")
    before = [name for name, member in members.items() if member.get("role") == "manager"]
    wanted = [node.name for node in settings.managers]
    if before and not set(before) & set(wanted) and (new := [name for name in wanted if name not in members]):
        yield (
            f"no current manager ({', '.join(before)}) would remain, so {', '.join(new)} could not join the swarm, and "
            f"its state would be lost. Add {new[0]} and run `up` while {before[0]} is still a manager (an even number "
            f"needs guards: {{evenManagers: true}}). Remove {before[0]} with the next `up`"
        )
