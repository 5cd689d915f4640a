"""``stacks move``: copy a local volume to another node."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

from proxmox_swarm.project.stack_nodes import stack_nodes
from proxmox_swarm.runner.run import Say
from proxmox_swarm.swarm.objects import volume_move as domain
from proxmox_swarm.swarm.objects import volumes

#: Seconds between two lines about how far a copy is.
EVERY = 30.0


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
    """Copy a volume to node ``to`` and print the remaining steps. Raises CommandError, OperationError."""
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
    pin = f"deploy.placement.constraints: [node.hostname == {to}]"
    if to in nodes.settings.hosts:  # its host name may be another one, and not unique
        pin = f"nodes.{to}.labels: {{node: {to}}}, and deploy.placement.constraints: [node.labels.node == {to}]"
    say(f"Before the service starts, have it run there: {pin}")


def _progress(say: Say) -> Callable[[int], None]:
    """Return a callback that periodically prints the amount copied."""
    total, last = 0, time.monotonic()

    def passed(size: int) -> None:
        nonlocal total, last
        total += size
        if time.monotonic() - last >= EVERY:
            last = time.monotonic()
            say(f"{domain.size(total)} copied")

    return passed
