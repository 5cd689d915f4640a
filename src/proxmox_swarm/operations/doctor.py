"""``doctor``: check the settings, the backend, Proxmox VE and the nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.host import presence
from proxmox_swarm.proxmox import preflight
from proxmox_swarm.runner.backend import require_backend
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.runner.state import booted_nodes
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.status import checkup


def findings(stack: str, project: Path) -> Iterator[Finding]:
    """Yield the result of each check as it finishes."""
    settings = read_settings(project, stack)
    yield Finding(f"settings of stack {stack}")
    yield (backend := _backend(stack, project))
    renew = hints.for_lab("up") if stack == hints.LAB else hints.command(stack, "setup")
    yield from preflight.checks(settings, renew)
    if not backend.problem:
        yield from _nodes(stack, project, settings)


def _nodes(stack: str, project: Path, settings: Settings) -> Iterator[Finding]:
    """Check the nodes that have booted. They come from the state, because a failed first `up` leaves no outputs."""
    try:
        opened = open_stack(stack, project)
        known = booted_nodes(opened.deployment()) if opened.exists() else []
    except CommandError as error:
        yield Finding("Pulumi's state", str(error))
        return
    places = {(target.node, target.address): target for target in known}
    targets = [places[place] for node in settings.nodes.values() if (place := (node.name, node.address)) in places]
    offline = presence.offline(targets)
    for name in offline:
        yield Finding(f"SSH to {name}", "offline, so it is not checked", warning=True)
    targets = [target for target in targets if target.node not in offline]
    yield from checkup.examine(settings, targets, f"`{hints.command(stack, 'status')}`")


def _backend(stack: str, project: Path) -> Finding:
    """Check that Pulumi has a backend and a passphrase."""
    try:
        if not hints.in_lab():
            require_backend(stack, project, terminal=False, set_up=False)
    except CommandError as error:
        return Finding("Pulumi's backend", str(error), f"{hints.up(stack)} offers to make one")
    return Finding("Pulumi's backend")
