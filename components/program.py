"""The Pulumi program: read the settings, declare the cluster and its workloads, and export the outputs."""

from __future__ import annotations

from proxmox_swarm.common.gc_tuning import tune_gc
from proxmox_swarm.components.stack_config import read_settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.providers.workarounds import debug_log
from proxmox_swarm.providers.workarounds.silent_exit import stop_on_interrupt as stop_on_interrupt


async def main() -> None:
    """Declare everything in the stack file. This is the entry point of a project: ``pulumi.run(main)``."""
    await declare()


async def declare() -> SwarmCluster:
    """Declare the cluster, the workloads and the outputs, and return the cluster.

    Call this function instead of :func:`main` to add your own resources to the program.

    Example::

        async def main() -> None:
            cluster = await declare()
            NodeCommand("scratch", NodeCommandArgs(node=cluster.node("docker-app-1"), script="mkdir -p /srv/scratch"))

        pulumi.run(main)

    Raises:
        pulumi.RunError: The settings are invalid, or a preflight check refuses the run.
    """
    tune_gc()
    debug_log.silence()
    settings = read_settings()
    return SwarmCluster(settings.stack, settings)
