"""The ``deploy`` command."""

from __future__ import annotations

import shlex
from typing import Annotated

import typer

from proxmox_swarm.cli.options import DEFAULT_STACK, ChangedStackOption, YesOption, confirmation, pairs, say
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.common import hints

app = typer.Typer()


@app.command("deploy")
def deploy_command(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The name of a declared Docker stack.")],
    env: Annotated[
        list[str] | None,
        typer.Option(
            "--env", "-e", metavar="NAME=VALUE", help="Set a variable and save it in the settings. Repeatable."
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan, and deploy nothing.")] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: YesOption = False,
) -> None:
    """Build and deploy one Docker stack, with the secrets and networks that it needs.

    Changes no node and no other running stack, and does not contact Proxmox VE.
    """
    variables, confirm = pairs(env or [], "--env", "VALUE"), confirmation(stack, yes=yes or dry_run)
    options = [*(f"--env={shlex.quote(pair)}" for pair in env or ()), *["--dry-run"] * dry_run]
    with showing("deploy", name, lambda: hints.command(stack, "deploy", name, *options)):
        from proxmox_swarm.operations.stacks.deploy import deploy

        deploy(stack, name, variables, say, confirm, dry_run=dry_run)
