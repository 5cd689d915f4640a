"""The program of a stack: read the settings, build the cluster, say what is there."""

from __future__ import annotations

import os
from dataclasses import replace

import pulumi
import pulumi.runtime

from proxmox_swarm.providers.workarounds import early_start

early_start.provider_process()  # before the imports below, which take as long as its start

# ruff: noqa: E402
from proxmox_swarm.components import preflight
from proxmox_swarm.components.features import glusterfs
from proxmox_swarm.components.internal import engine_upgrade, fact_labels, offline, refresh_verdict, ssh_keys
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
from proxmox_swarm.settings.run_options import RunOptions


async def main() -> None:
    """The entry point for ``pulumi.run``."""
    await declare()


async def declare() -> SwarmCluster:
    """Declare the stack's cluster, workloads and outputs. Returns the cluster, for a program that adds resources."""
    debug_log.silence()
    stack_traces.omit()
    run = RunOptions.of(os.environ)
    await refresh_verdict.wait(run)
    settings = read_settings()
    recorded = await read()
    absent = await offline.find(settings, recorded)
    run = replace(run, excluded=(*run.excluded, *absent))
    fact_labels.warn_of_leaders(settings)
    facts = await fact_labels.find(settings, recorded, run.excluded)
    planned = plan(settings, recorded, facts)
    answering = find_endpoint(settings)
    taken_over = handover.find(settings, planned, recorded, run.stacks)
    await preflight.check(settings, recorded, run, answering, planned, taken_over)
    change = StackChange.of(settings, planned, recorded, run.stacks)
    await change.check(settings, recorded, run)
    if not pulumi.runtime.is_dry_run():
        stale_uploads.remove(recorded)
    last = await last_up(run.established)
    if settings.os.firewall is not None and last.undeclared:
        names = ", ".join(last.undeclared)
        pulumi.log.warn(f"the firewall cuts {names} off from the swarm: not managed by this stack")
    cluster = SwarmCluster(
        settings.stack,
        settings,
        endpoint=answering,
        established=last.established,
        swarm_id=recorded.swarm_id,
        existing_nodes=last.nodes,
        update_first=run.first,
        datastores=last.datastores,
        devices=last.devices,
        fact_labels=facts,
        excluded_nodes=run.excluded,
        offline=absent,
        rekeyed=await ssh_keys.check(settings, recorded, run.excluded),
        file_endings={name: rebuild.file_ending(node, recorded) for name, node in settings.vms.items()},
        file_stems={name: rebuild.file_stem(settings, name, recorded) for name in settings.vms},
        folders=glusterfs.folders(settings, planned.services),
        engines=await engine_upgrade.find(settings, recorded) if last.established else None,
    )
    workloads = Workloads(settings, cluster, only=run.stacks, planned=planned, change=change, handover=taken_over)
    for name, value in outputs(cluster, workloads).items():
        pulumi.export(name, value)
    return cluster
