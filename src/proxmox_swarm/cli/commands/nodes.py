"""The commands for nodes: ``connect``, ``known-hosts``, ``start``, ``drain``, ``undrain`` and ``update``."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    ChangedStackOption,
    StackOption,
    say,
)
from proxmox_swarm.common import hints
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.nodes.connect import connect
from proxmox_swarm.operations.nodes.drain import drain, undrain
from proxmox_swarm.operations.nodes.start import start
from proxmox_swarm.operations.nodes.update import update
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.known_hosts import write_known_hosts

app = typer.Typer()


@app.command("connect")
def connect_command(
    node: Annotated[str, typer.Argument(help="The node's name.")],
    command: Annotated[
        list[str] | None, typer.Argument(metavar="[-- COMMAND...]", help="The command to run. Default: a login shell.")
    ] = None,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Log in to a node over SSH, or run a command on it.

    The connection trusts only the node's pinned host key.
    """
    enter_stack(stack)
    connect(stack, Path.cwd(), node, command or [])


@app.command("known-hosts")
def known_hosts_command(stack: StackOption = DEFAULT_STACK) -> None:
    """Write the nodes' SSH host keys to your known_hosts file, for ssh and docker.

    Prints the path of the file. `up` also writes the keys.
    """
    enter_stack(stack)
    say(str(write_known_hosts(open_stack(stack, Path.cwd()))))


@app.command("start")
def start_command(
    nodes: Annotated[list[str], typer.Argument(help="The nodes' names.")],
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Start the VMs of nodes that are powered off.

    Unlike `up`, this also works when the swarm has lost its quorum.
    """
    enter_stack(stack)
    start(stack, Path.cwd(), nodes, say)


NodeArgument = Annotated[str, typer.Argument(help="The node's name.")]


@app.command("drain")
def drain_command(
    node: NodeArgument,
    reason: Annotated[
        str, typer.Option(metavar="TEXT", help="The reason for the drain. `status` shows it until `undrain`.")
    ] = "maintenance",
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Move a node's tasks to other nodes.

    The node stays drained until you run `undrain`, even if `up` runs in between.
    """
    enter_stack(stack)
    drain(stack, Path.cwd(), node, reason, say)
    say(f"{node} is drained: {reason}. To end the drain: {hints.command(stack, 'undrain', node)}")


@app.command("undrain")
def undrain_command(node: NodeArgument, stack: ChangedStackOption = DEFAULT_STACK) -> None:
    """End a manual drain and restore the node's declared availability."""
    enter_stack(stack)
    reason = undrain(stack, Path.cwd(), node)
    say(
        f"{node} is undrained ({reason})" if reason is not None else f"{node} was not drained manually; nothing changed"
    )


@app.command("update")
def update_command(
    node: Annotated[list[str] | None, typer.Argument(help="The nodes to update. Default: all.")] = None,
    security: Annotated[bool, typer.Option("--security", help="Install only security updates.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="List the updates without installing them.")] = False,
    now: Annotated[bool, typer.Option("--now", help="Update even outside os.updateWindow.")] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Update the operating system packages of the nodes, one node at a time.

    A node that needs a reboot is drained first. Workers are updated before managers.
    """
    enter_stack(stack)
    update(stack, Path.cwd(), node or [], say, security=security, dry_run=dry_run, now=now)
