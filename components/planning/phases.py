"""The phases of the program that precede its first resource. ``SwarmCluster`` lists them in order.

Pulumi applies every resource that a program has declared, even if the program then fails. A phase therefore declares
nothing, and may refuse the run by raising ``pulumi.RunError``.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

import pulumi
import pulumi.runtime

from proxmox_swarm.common.plural import form
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base import recorded
from proxmox_swarm.components.docker_stacks import handover
from proxmox_swarm.components.docker_stacks.data_plan import Proposals
from proxmox_swarm.components.docker_stacks.handover import Handover
from proxmox_swarm.components.docker_stacks.planned import Planned, plan
from proxmox_swarm.components.docker_stacks.volumes import StackChange
from proxmox_swarm.components.features import glusterfs
from proxmox_swarm.components.machines.kinds import find_endpoint
from proxmox_swarm.components.machines.proxmox import rebuild, stale_uploads
from proxmox_swarm.components.machines.proxmox.marker import with_marker
from proxmox_swarm.components.nodes import offline
from proxmox_swarm.components.nodes.node_plan import NodePlan
from proxmox_swarm.components.planning import engine_upgrade, fact_labels, refresh_verdict, settings_record, ssh_keys
from proxmox_swarm.components.planning.checks import managers, node_events, stages
from proxmox_swarm.components.planning.last_up import read_last_up
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State, protection


@dataclass(frozen=True)
class Facts:
    """What a run starts from: the settings, the Pulumi state, and the answers of the machines."""

    settings: Settings
    state: State
    #: The options of the run. Offline workers count as excluded.
    run: RunOptions
    #: The recorded resources of each offline worker.
    offline_workers: Mapping[str, offline.Records]
    #: The labels that each node's label rules produce.
    labels: Mapping[str, Mapping[str, str]]
    #: The URL of a Proxmox VE API that responds, or "" without VMs.
    endpoint: str


@dataclass(frozen=True)
class StackPlan:
    """The declared Docker stacks, what they take over from the state, and how their volumes change."""

    planned: Planned
    handover: Handover
    volumes: StackChange


def gather_facts(settings: Settings) -> Facts:
    """Read the state once the command has accepted the refresh, and then ask the machines."""
    run = RunOptions.of(os.environ)
    settings_record.answer(settings, run)
    state = recorded.read_sync(after=refresh_verdict.wait(run))
    offline_workers = offline.find(settings, state)
    run = replace(run, excluded=(*run.excluded, *offline_workers))
    fact_labels.warn_of_leaders(settings)
    labels = fact_labels.find(settings, state, run.excluded)
    endpoint = find_endpoint(settings)
    return Facts(with_marker(settings, state, run, endpoint), state, run, offline_workers, labels, endpoint)


def plan_stacks(facts: Facts) -> StackPlan:
    """Read the Compose files and compare them with the state. Refuse a stack that the nodes cannot run."""
    settings, state, only = facts.settings, facts.state, facts.run.stacks
    planned = plan(settings, state, facts.labels)
    return StackPlan(
        planned, handover.find(settings, planned, state, only), StackChange.of(settings, planned, state, only)
    )


def run_preflight_checks(facts: Facts, stacks: StackPlan) -> None:
    """Refuse a change that is known to fail, or that plain Pulumi cannot make safely."""
    stages.check(stages.Change(facts.settings, facts.state, facts.run, facts.endpoint, stacks.planned, stacks.handover))


def guard_service_data(facts: Facts, stacks: StackPlan) -> Proposals:
    """Refuse to separate a service from its data. Return the proposed homes of each service's data."""
    return stacks.volumes.check(facts.settings, facts.state, facts.run)


def guard_node_data(facts: Facts, stacks: StackPlan) -> Collection[str]:
    """Refuse to delete data with a node, unless the user has allowed it. Return the nodes that were examined."""
    return node_events.check(facts.settings, stacks.planned, facts.state, facts.run)


def remove_stale_uploads(facts: Facts) -> None:
    """Delete the temporary files of a killed run. A preview does not, because it has not locked the stack."""
    if not pulumi.runtime.is_dry_run():
        stale_uploads.remove(facts.state)


def plan_nodes(facts: Facts, stacks: StackPlan, data_examined: Collection[str]) -> NodePlan:
    """Decide how the nodes change. Refuse SSH keys that lock the run out, and an engine that cannot be installed."""
    settings, state, run = facts.settings, facts.state, facts.run
    last = read_last_up(run.established)
    if settings.os.firewall is not None and last.undeclared:
        names = ", ".join(last.undeclared)
        unmanaged = form(last.undeclared, "this node is", "these nodes are")
        pulumi.log.warn(f"the firewall cuts {names} off from the swarm, because {unmanaged} not managed by this stack")
    rekeyed = ssh_keys.check(settings, state, run.excluded)
    engines = engine_upgrade.find(settings, state) if last.established else None
    return NodePlan(
        established=last.established,
        swarm_id=state.swarm_id,
        existing_nodes=last.nodes,
        update_first=run.first,
        excluded_nodes=run.excluded,
        offline=facts.offline_workers,
        manager_change=managers.find_change(settings, state),
        engines=engines,
        fact_labels=facts.labels,
        folders=glusterfs.folders(settings, stacks.planned.services),
        data_examined=data_examined,
        records=settings_record.outputs(settings),
        endpoint=facts.endpoint,
        datastores=last.datastores,
        devices=last.devices or {},
        file_endings={name: rebuild.file_ending(node, state) for name, node in settings.vms.items()},
        file_stems={name: rebuild.file_stem(settings, name, state) for name in settings.vms},
        rekeyed=rekeyed,
        protection={name: protection.to_record(settings, state, name, run.excluded) for name in settings.vms},
    )
