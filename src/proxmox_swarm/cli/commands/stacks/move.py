"""``proxmox-swarm stacks move``: a service's local volume taken to the node where the service is to run."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.commands.options import StackOption
from proxmox_swarm.cli.commands.options import say as say_line
from proxmox_swarm.cli.reach import reach
from proxmox_swarm.common import hints
from proxmox_swarm.project.stack_nodes import stack_nodes
from proxmox_swarm.swarm.objects import volume_move as domain
from proxmox_swarm.swarm.objects import volumes

#: Seconds between two lines about how far a copy is.
EVERY = 30.0

Say = Callable[[str], None]


def move(
    stack: str,
    project: Path,
    volume: str,
    to: str,
    say: Say,
    *,
    source: str = "",
    replace: bool = False,
    remove_source: bool = False,
) -> None:
    """Copy a volume to node ``to``, and say what is left to do. Raises CommandError, OperationError."""
    nodes = stack_nodes(stack, project)
    target = nodes.target(to)
    origin = nodes.target(source) if source else domain.find(volume, list(nodes.targets.values()), target)
    moved = domain.move(volume, origin, target, replace_data=replace, say=say, passed=_progress(say))
    done = "was there already, the same in every byte" if moved.before else "is there, the same in every byte"
    say(f"{volume} on {to}: {domain.amount(moved.data)}, {done}")
    if remove_source:
        volumes.remove([volume], [origin])
        say(f"removed on {origin.node}")
    else:
        say(f"The original is still on {origin.node}: `docker volume rm {volume}` there removes it, or --remove-source")
    say(f"Before the service starts, have it run there: deploy.placement.constraints: [node.hostname == {to}]")


def _progress(say: Say) -> Callable[[int], None]:
    """Tells now and then how much has gone over."""
    total, last = 0, time.monotonic()

    def passed(size: int) -> None:
        nonlocal total, last
        total += size
        if time.monotonic() - last >= EVERY:
            last = time.monotonic()
            say(f"{domain.size(total)} copied")

    return passed


def move_command(
    volume: Annotated[str, typer.Argument(help="Its name on the node, such as storage_data.")],
    to: Annotated[str, typer.Option("--to", metavar="NODE", help="The node to take it to.")],
    source: Annotated[
        str,
        typer.Option("--from", metavar="NODE", help="The node that has it; by default the only other one that does."),
    ] = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Where the node has a volume of this name: its data is lost.")
    ] = False,
    remove_source: Annotated[
        bool, typer.Option("--remove-source", help="Remove the original once the copy was compared with it.")
    ] = False,
    stack: StackOption = hints.LAB,
) -> None:
    """Take a stopped service's local volume to another node."""
    reach(stack)
    move(stack, Path.cwd(), volume, to, say_line, source=source, replace=replace, remove_source=remove_source)
