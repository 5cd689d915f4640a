"""``proxmox-swarm doctor``: whether all is there that ``up`` needs, each thing with what to do about it."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from pathlib import Path
from urllib.parse import urlsplit

import typer

from proxmox_swarm.cli import hints
from proxmox_swarm.cli.commands.options import StackOption
from proxmox_swarm.cli.errors import CommandError
from proxmox_swarm.cli.pulumi.backend import require_backend
from proxmox_swarm.cli.pulumi.environment import open_stack
from proxmox_swarm.cli.pulumi.state import booted
from proxmox_swarm.cli.reach import reach
from proxmox_swarm.cli.stack_settings import read_settings
from proxmox_swarm.proxmox import guest_checks
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.api.contact import look
from proxmox_swarm.proxmox.doctor import Finding, examine
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.status import checkup

app = typer.Typer()
SSH_TIMEOUT = 5.0


@app.command()
def doctor(stack: StackOption = hints.LAB) -> None:
    """Check Proxmox VE (rights, storages, bridges, image) and the nodes (SSH, DNS, clock, ports). Changes nothing."""
    reach(stack)
    wrong = 0
    for finding in findings(stack, Path.cwd()):
        wrong += bool(finding.problem)
        typer.echo(
            f"{'WRONG' if finding.problem else 'ok':<6} {finding.what}{': ' * bool(finding.problem)}{finding.problem}"
        )
        if finding.problem and finding.fix:
            typer.echo(f"{'':<6} → {finding.fix}")
    typer.echo(f"{wrong} of these need attention" if wrong else f"all is there for `{hints.up(stack)}`")
    sys.exit(bool(wrong))


def findings(stack: str, project: Path) -> Iterator[Finding]:
    """All that was looked at, as it is found."""
    settings = read_settings(project, stack)
    yield Finding(f"settings of stack {stack}")
    yield (backend := _backend(stack, project))
    yield from _proxmox(stack, settings)
    if not backend.problem:
        yield from _nodes(stack, project, settings)


def _nodes(stack: str, project: Path, settings: Settings) -> Iterator[Finding]:
    """Those that have booted, by the state: a first `up` that failed leaves no outputs."""
    try:
        opened = open_stack(stack, project)
        known = booted(opened.deployment()) if opened.exists() else []
    except CommandError as error:
        yield Finding("Pulumi's state", str(error))
        return
    places = {(target.node, target.address): target for target in known}
    targets = [places[place] for node in settings.nodes.values() if (place := (node.name, node.address)) in places]
    yield from checkup.examine(settings, targets, f"`{hints.command(stack, 'status')}`")


def _proxmox(stack: str, settings: Settings) -> Iterator[Finding]:
    endpoints = _endpoints(settings)
    try:
        client = Client(settings.proxmox.endpoints, insecure=settings.proxmox.insecure)
        off = {name for name, status in client.hosts().items() if status == "offline"}
    except ProxmoxError as error:
        yield from chain(*endpoints.values())
        yield from _ssh(settings, set())
        told = "no endpoint can be used, see above" if all(f[0].problem for f in endpoints.values()) else str(error)
        fix = hints.for_lab("up") if stack == hints.LAB else hints.command(stack, "setup")
        yield Finding("Proxmox VE's API", told, f"`{fix}` makes token and certificates anew where they are gone")
        return
    # That a host is off is said once, below.
    silent = off | {host.ssh[0] for name, host in settings.proxmox.hosts.items() if name in off and host.ssh}
    for endpoint, found in endpoints.items():
        if not (found[0].problem and urlsplit(endpoint).hostname in silent):
            yield from found
    yield from _ssh(settings, off)
    try:
        yield from examine(settings, client.version, client.read, user())
        yield from guest_checks.examine(settings, client.read)
    except ProxmoxError as error:
        yield Finding("Proxmox VE's API", str(error), "docs/install.md")


def _backend(stack: str, project: Path) -> Finding:
    """Whether Pulumi has a place for the state, and a passphrase."""
    try:
        if not hints.in_lab():
            require_backend(stack, project, terminal=False, set_up=False)
    except CommandError as error:
        return Finding("Pulumi's backend", str(error), f"{hints.up(stack)} offers to make one")
    return Finding("Pulumi's backend")


def _endpoints(settings: Settings) -> dict[str, list[Finding]]:
    """Of each endpoint whether it answers, with a certificate that is trusted and the right time."""
    endpoints = settings.proxmox.endpoints
    with ThreadPoolExecutor() as pool:
        found = pool.map(lambda endpoint: [*look(endpoint, settings.proxmox.insecure)], endpoints)
        return dict(zip(endpoints, found, strict=True))


def _ssh(settings: Settings, off: Collection[str]) -> Iterator[Finding]:
    """Whether the SSH server of each host answers that is not off; snippets are copied that way."""

    def answers(name: str) -> Finding:
        address, port = settings.proxmox.hosts[name].ssh or (name, 22)
        try:
            with socket.create_connection((address, port), SSH_TIMEOUT) as connection:
                connection.settimeout(SSH_TIMEOUT)
                answer = connection.recv(4)
        except OSError as error:
            return Finding(
                f"SSH to {name}", f"{address}: {error}", f"open it for {os.uname().nodename}, or set `ssh` there"
            )
        return Finding(
            f"SSH to {name}", "" if answer == b"SSH-" else f"{address} is no SSH server", "correct its `ssh`"
        )

    with ThreadPoolExecutor() as pool:
        yield from pool.map(answers, [name for name in settings.proxmox.hosts if name not in off])
