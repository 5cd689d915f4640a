"""``proxmox-swarm repair``: after a kill, what ``up`` begins with by itself.

For those who run plain Pulumi, and for Pulumi Cloud, where a person has to say that the killed run is dead.
"""

from __future__ import annotations

from typing import Annotated

import typer

from proxmox_swarm.cli.commands.options import StackOption
from proxmox_swarm.cli.commands.options import say as say_line
from proxmox_swarm.cli.reach import reach_to_run
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.run import Say, begin, refresh_state, say_excluded
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings

app = typer.Typer()


def repair(stack: Stack, say: Say, *, cancelled: bool) -> None:
    """Release the lock of a dead run, end what it left working, remove half-made machines, clear what was pending.

    Nothing is touched while the lock's owner lives. In Pulumi Cloud that cannot be seen: a person has to say that it does
    not, by ``pulumi cancel`` and ``cancelled``. Can be run again after a kill at any point. Raises CommandError,
    ProxmoxError.
    """
    if stack.name == hints.LAB:
        raise CommandError("`make up` does this by itself for the lab")
    settings = read_settings(stack.project, stack.name)
    with begin(stack, say, cancelled=cancelled) as run:
        if run is None:
            raise CommandError(f"there is no stack {stack.name} in {stack.backend()}: check PULUMI_BACKEND_URL")
        excluded = exclusions.find(settings, run.state, declared=False)
        say_excluded(excluded, say)
        refresh_state(run, settings, excluded)
    say(f"next: {hints.up(stack.name)}")


@app.command("repair")
def repair_command(
    stack: StackOption = hints.LAB,
    cancelled: Annotated[
        bool, typer.Option("--cancelled", help="`pulumi cancel` was run, and nobody works on the stack.")
    ] = False,
) -> None:
    """After a plain `pulumi up` that was killed: clear what it left behind. `proxmox-swarm up` does this by itself."""
    repair(reach_to_run(stack, say_line), say_line, cancelled=cancelled)
