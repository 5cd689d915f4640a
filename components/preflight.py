"""Checks that refuse a run which would lose data or is known to fail.

The checks run before any resource is registered, so they also apply to plain ``pulumi up``. If plain Pulumi cannot make
a change safely, the error names the command that can.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pulumi
import pulumi.runtime

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.internal import host_admission, host_logins
from proxmox_swarm.components.internal.findings import enforce
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.internal.workloads import bind_sources, early_checks, handover, workload_checks
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.machines.proxmox import preflight as vms
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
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
    """Log the warnings, and raise pulumi.RunError with one line for each reason to refuse the run.

    In a run that deploys nothing, such as a refresh, the reasons are logged as warnings too.

    Args:
        settings: The validated settings of the Pulumi stack.
        recorded: The resources in the Pulumi state.
        run: The options of this run.
        endpoint: The URL of the Proxmox VE API.
        planned: The Docker stacks to check. None skips the checks of workloads.
        taken_over: The services and networks that this run replaces. None skips those checks.
    """
    problems = await vms.names_and_hosts(settings, recorded, run.excluded, endpoint)
    # A renamed Proxmox VE host looks like a move of all its VMs, so that problem is reported alone.
    problems = problems or [*vms.moved_data_disks(settings, recorded), *_swapped_managers(settings, recorded)]
    problems = problems or await host_logins.problems(settings, recorded, run.excluded)
    problems = problems or await host_admission.problems(settings, recorded, run.excluded)
    if not problems and not run.prepared:
        problems = [*vms.protected(settings, recorded), *vms.abandoned_rebuilds(settings, recorded)]
    if planned is not None:
        for message, is_new in await asyncio.to_thread(
            workload_checks.examine, settings, planned, recorded, run.stacks
        ):
            if is_new:
                problems.append(message)
            else:
                pulumi.log.warn(message)
        for message in await asyncio.to_thread(bind_sources.warnings, settings, planned, recorded, run.stacks):
            pulumi.log.warn(message)
    if taken_over is not None:
        problems += await asyncio.to_thread(handover.obstacles, taken_over, recorded)
        if planned is not None:
            problems += await asyncio.to_thread(
                early_checks.objections, settings, planned, recorded, taken_over, run.stacks
            )
    enforce((Finding.refusal(p) if isinstance(p, str) else p for p in problems), refuse=run.rules_refuse)


def rebuilt_for(settings: Settings, node: str, recorded: Recorded) -> list[str]:
    """Return the changed settings that replace a node's recorded VM. The list is empty if the VM is kept."""
    return rebuild_reasons.reasons(settings, settings.vms[node], recorded)


def _swapped_managers(settings: Settings, recorded: Recorded) -> Iterator[str]:
    """Yield a problem if the run replaces all managers. A new manager must join through one that has the Raft state."""
    members = recorded.of("Member")
    current = [name for name, member in members.items() if member.get("role") == "manager"]
    declared = [node.name for node in settings.managers]
    if current and not set(current) & set(declared) and (new := [name for name in declared if name not in members]):
        yield (
            f"no current manager ({', '.join(current)}) would remain, so {', '.join(new)} could not join the swarm, and "
            f"the swarm's state would be lost. Add {new[0]} and run `up` while {current[0]} is still a manager (an even "
            f"number of managers requires guards: {{evenManagers: true}}). Remove {current[0]} with the next `up`"
        )
