"""``doctor``: check the settings, the backend, Proxmox VE and the nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.operations import host_checks
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.runner.backend import require_backend
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.project_file import require_optional
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings.model import Settings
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
    renew = hints.for_lab("up") if stack == hints.LAB else hints.command(stack, "setup")
    if settings.vms:
        yield from preflight.checks(settings, renew)
    yield from _nodes(stack, project, settings, not backend.problem)


def _nodes(stack: str, project: Path, settings: Settings, has_backend: bool) -> Iterator[Finding]:
    """Check the existing hosts and the nodes in the state. A failed first `up` leaves no outputs, so those are not used."""
    known = []
    try:
        if has_backend and (opened := open_stack(stack, project)).exists():
            known = opened.state().booted
    except CommandError as error:
        yield Finding("Pulumi's state", str(error))
    for name, found in host_checks.examine(settings, {target.node for target in known}).items():
        yield from found
        if found[0].problem:
            known = [target for target in known if target.node != name]
    places = {(target.node, target.address): target for target in known}
    targets = [places[place] for node in settings.nodes.values() if (place := (node.name, node.address)) in places]
    yield from checkup.examine(settings, targets, f"`{hints.command(stack, 'status')}`")


def _backend(stack: str, project: Path) -> Finding:
    """Check that Pulumi has a backend and a passphrase."""
    try:
        if not hints.in_lab():
            require_backend(stack, project, terminal=False, set_up=False)
    except CommandError as error:
        return Finding("Pulumi's backend", str(error), f"{hints.up(stack)} offers to create a backend")
    return Finding("Pulumi's backend")
