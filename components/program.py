"""The Pulumi program: read the settings, declare the cluster and its workloads, and export the outputs."""

from __future__ import annotations

import asyncio
import os
from dataclasses import replace

import pulumi
import pulumi.runtime

from proxmox_swarm.common.plural import form
from proxmox_swarm.providers.workarounds import early_start

early_start.provider_process()  # The process starts while the imports below run. Both take about the same time.

# ruff: noqa: E402
from proxmox_swarm.common.gc_tuning import tune_gc
from proxmox_swarm.components import preflight
from proxmox_swarm.components.features import glusterfs
from proxmox_swarm.components.internal import (
    engine_upgrade,
    fact_labels,
    node_events,
    offline,
    refresh_verdict,
    ssh_keys,
)
from proxmox_swarm.components.internal.recorded import read
from proxmox_swarm.components.internal.workloads import handover
from proxmox_swarm.components.internal.workloads.planned import plan
from proxmox_swarm.components.internal.workloads.volumes import StackChange
from proxmox_swarm.components.last_up import last_up
from proxmox_swarm.components.machines.kinds import find_endpoint
from proxmox_swarm.components.machines.proxmox import rebuild, stale_uploads
from proxmox_swarm.components.outputs import outputs
from proxmox_swarm.components.stack_config import read_settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.components.workloads import Workloads
from proxmox_swarm.providers.workarounds import debug_log, stack_traces
from proxmox_swarm.providers.workarounds.silent_exit import stop_on_interrupt as stop_on_interrupt
from proxmox_swarm.settings.run_options import RunOptions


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
    stack_traces.omit()
    run = RunOptions.of(os.environ)
    await refresh_verdict.wait(run)
    settings = read_settings()
    recorded = await read()
    offline_workers = await offline.find(settings, recorded)
    run = replace(run, excluded=(*run.excluded, *offline_workers))
    fact_labels.warn_of_leaders(settings)
    facts = await fact_labels.find(settings, recorded, run.excluded)
    planned = plan(settings, recorded, facts)
    endpoint = find_endpoint(settings)
    taken_over = handover.find(settings, planned, recorded, run.stacks)
    await preflight.check(settings, recorded, run, endpoint, planned, taken_over)
    change = StackChange.of(settings, planned, recorded, run.stacks)
    homes = await change.check(settings, recorded, run)
    examined = await asyncio.to_thread(node_events.check, settings, planned, recorded, run)
    if not pulumi.runtime.is_dry_run():
        stale_uploads.remove(recorded)
    last = await last_up(run.established)
    if settings.os.firewall is not None and last.undeclared:
        names = ", ".join(last.undeclared)
        unmanaged = form(last.undeclared, "this node is", "these nodes are")
        pulumi.log.warn(f"the firewall cuts {names} off from the swarm, because {unmanaged} not managed by this stack")
    cluster = SwarmCluster(
        settings.stack,
        settings,
        endpoint=endpoint,
        established=last.established,
        swarm_id=recorded.swarm_id,
        existing_nodes=last.nodes,
        update_first=run.first,
        datastores=last.datastores,
        devices=last.devices,
        fact_labels=facts,
        data_examined=examined,
        excluded_nodes=run.excluded,
        offline=offline_workers,
        rekeyed=await ssh_keys.check(settings, recorded, run.excluded),
        file_endings={name: rebuild.file_ending(node, recorded) for name, node in settings.vms.items()},
        file_stems={name: rebuild.file_stem(settings, name, recorded) for name in settings.vms},
        folders=glusterfs.folders(settings, planned.services),
        engines=await engine_upgrade.find(settings, recorded) if last.established else None,
    )
    workloads = Workloads(
        settings, cluster, only=run.stacks, planned=planned, change=change, handover=taken_over, homes=homes
    )
    for name, value in outputs(cluster, workloads).items():
        pulumi.export(name, value)
    return cluster
