"""Compare the Compose files with the deployed services; see :mod:`proxmox_swarm.compose.deployed`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.compose import deployed
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.state import State


def examine(stacks: Iterable[StackSpec], recorded: State, run: RunOptions) -> Iterator[Finding]:
    """Yield the findings. A preview without the state cannot tell which services are new, so it only warns."""
    if stacks := [stack for stack in stacks if stack.exposures or stack.folders]:
        specs = [recorded_spec(service.outputs, "ports", "configs") for service in recorded.services.values()]
        by_name = {spec.name: spec for spec in specs}
        yield from (found.blocking_if(run.has_state) for stack in stacks for found in deployed.examine(stack, by_name))
