"""The order of the checks that refuse a run which would lose data or is known to fail.

They run in the program, so they apply to ``plan``, ``up`` and plain Pulumi alike. If plain Pulumi cannot make a change
safely, the finding names the command that can.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.base.own_swarm import takes_over_swarm
from proxmox_swarm.components.docker_stacks import compose_files, handover
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.proxmox import preflight as vms
from proxmox_swarm.components.planning.checks import (
    bind_sources,
    container_ports,
    early_checks,
    host_admission,
    host_logins,
    managers,
    stack_values,
    workload_checks,
)
from proxmox_swarm.compose import routes
from proxmox_swarm.compose.compose import services_of
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


@dataclass(frozen=True)
class Change:
    """What a run would change: from the ``recorded`` resources to the ``settings``."""

    settings: Settings
    recorded: State
    run: RunOptions
    #: The URL of the Proxmox VE API.
    endpoint: str
    #: The Docker stacks. None skips their checks.
    planned: Planned | None = None
    #: The services and networks that the run replaces. None skips their checks.
    taken_over: handover.Handover | None = None
    #: The whole state, if ``recorded`` has only the Docker stacks of a ``deploy``.
    whole: State | None = None


Stage = Callable[[Change], Iterable[Finding]]


def _vms(change: Change) -> Iterable[Finding]:
    return vms.names_and_hosts(change.settings, change.recorded, change.run.excluded, change.endpoint)


def _data_disks_and_managers(change: Change) -> Iterator[Finding]:
    yield from vms.moved_data_disks(change.settings, change.recorded)
    yield from managers.unsafe_plan(change.settings, change.recorded)


def _host_logins(change: Change) -> Iterable[Finding]:
    return host_logins.examine(change.settings, change.recorded, change.run.excluded)


def _working_manager(change: Change) -> Iterable[Finding]:
    return managers.no_handover(change.settings, change.recorded)


def _host_admission(change: Change) -> Iterable[Finding]:
    return host_admission.examine(change.settings, change.recorded, change.run.excluded)


def _state_edits(change: Change) -> Iterator[Finding]:
    """Find the changes for which ``proxmox-swarm up`` edits the state first."""
    if not change.run.prepared:
        yield from vms.protected(change.settings, change.recorded)
        yield from vms.abandoned_rebuilds(change.settings, change.recorded)


def of_workloads(change: Change) -> Iterator[Finding]:
    """Yield the findings of the Docker stacks and the overlays."""
    settings, recorded, planned, only = change.settings, change.recorded, change.planned, change.run.stacks
    if planned is not None:
        yield from workload_checks.examine(settings, planned, recorded, only)
        yield from stack_values.examine(settings, planned, change.whole or recorded, only)
        yield from bind_sources.examine(settings, planned, recorded, only)
        stacks = [spec for name, spec in planned.specs.items() if only is None or name in only]
        yield from container_ports.examine(settings, planned, recorded, services_of(stacks))
        importing = recorded.cluster is None and takes_over_swarm(settings)
        masks = [stack.without_hidden for stack in stacks]
        deployed = {name: recorded_spec(service.outputs, "networks") for name, service in recorded.services.items()}
        yield from (one.blocking_if(not importing) for one in routes.examine(services_of(stacks), deployed, masks))
        yield from (found.blocking_if(not importing) for found in compose_files.examine(stacks, recorded, change.run))
    if change.taken_over is not None:
        yield from handover.obstacles(change.taken_over, recorded)
        if planned is not None:
            yield from early_checks.examine(settings, planned, recorded, change.taken_over, only)


#: The first stage that refuses the run ends the list, because the later stages would report its consequences: a renamed
#: node looks like a removed node and a new one, and a renamed Proxmox VE host looks like a move of all its data disks.
STAGES: Sequence[Stage] = (
    _vms,
    _data_disks_and_managers,
    _host_logins,
    _working_manager,
    _host_admission,
    _state_edits,
)


def examine(change: Change) -> Iterator[Finding]:
    """Yield the findings of the nodes, stage by stage, and then those of the workloads."""
    for stage in STAGES:
        found = list(stage(change))
        yield from found
        if any(finding.blocks for finding in found):
            break
    yield from of_workloads(change)


def check(change: Change) -> None:
    """Log the warnings, and raise pulumi.RunError with one line for each reason to refuse the run."""
    enforce(examine(change), refuse=change.run.rules_refuse)
