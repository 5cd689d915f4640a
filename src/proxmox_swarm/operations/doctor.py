"""``doctor``: check the settings, the backend, Proxmox VE and the nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.checks import from_state
from proxmox_swarm.operations import host_checks
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.runner.backend import require_backend
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.project_file import require_optional
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.status import checkup


def findings(stack: str, project: Path) -> Iterator[Finding]:
    """Yield the result of each check as it finishes."""
    settings = read_settings(project, stack)
    yield Finding(f"settings of stack {stack}")
    try:
        require_optional(project, stack)
    except CommandError as error:
        yield Finding("Pulumi.yaml", str(error))
    yield (backend := _backend(stack, project))
    state = None
    try:
        if not backend.problem:
            state = opened.state() if (opened := open_stack(stack, project)).exists() else State()
    except CommandError as error:
        yield Finding("Pulumi's state", str(error))
    recorded = state or State()
    yield from from_state.examine(settings, recorded)
    if settings.vms:
        renew = hints.for_lab("up") if stack == hints.LAB else hints.command(stack, "setup")
        yield from preflight.checks(settings, renew, unchanged=from_state.with_unchanged_devices(settings, recorded))
    yield from _nodes(stack, settings, state)


def _nodes(stack: str, settings: Settings, state: State | None) -> Iterator[Finding]:
    """Check the existing hosts, the nodes that have joined, and those that an unfinished `up` has booted."""
    known = {target.node: target for target in state.booted} if state else {}
    if state and (deployed := Deployed.of(state)):
        known |= {
            target.node: target for target in Inventory.of(stack, deployed, settings).joined if target.node in known
        }
    for name, found in host_checks.examine(settings, state).items():
        yield from found
        if found[0].problem:
            known.pop(name, None)
    targets = [known[name] for name in settings.nodes if name in known]
    yield from checkup.examine(settings, targets, f"`{hints.command(stack, 'status')}`")


def _backend(stack: str, project: Path) -> Finding:
    """Check that Pulumi has a backend and a passphrase."""
    try:
        if not hints.in_lab():
            require_backend(stack, project, terminal=False, set_up=False)
    except CommandError as error:
        return Finding("Pulumi's backend", str(error), f"{hints.up(stack)} offers to create a backend")
    return Finding("Pulumi's backend")
