"""The public entry to the checks that run before any resource is registered. ``planning.checks`` implements them."""

from __future__ import annotations

import asyncio

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.docker_stacks import handover
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
from proxmox_swarm.components.planning.checks import stages
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


async def check(
    settings: Settings,
    recorded: State,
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
    await asyncio.to_thread(stages.check, stages.Change(settings, recorded, run, endpoint, planned, taken_over))


def rebuilt_for(settings: Settings, node: str, recorded: State) -> list[str]:
    """Return the changed settings that replace a node's recorded VM. The list is empty if the VM is kept."""
    return rebuild_reasons.reasons(settings, settings.vms[node], recorded)
