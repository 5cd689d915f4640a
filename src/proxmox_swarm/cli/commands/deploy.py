"""The ``deploy`` command."""

from __future__ import annotations

import shlex
from contextlib import nullcontext
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.lock_timeout import LockTimeoutOption, seconds
from proxmox_swarm.cli.options import DEFAULT_STACK, ChangedStackOption, YesOption, confirmation, pairs, say, say_stderr
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.cli.output.json_output import JsonOption, print_json, text_to_stderr
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import ReportedError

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
    lock_timeout: LockTimeoutOption = None,
    as_json: JsonOption = False,
) -> None:
    """Build and deploy one Docker stack, with the secrets and networks that it needs.

    Changes no node and no other running stack, and does not contact Proxmox VE.
    """
    variables, confirm = pairs(env or [], "--env", "VALUE"), confirmation(stack, yes=yes or dry_run)
    options = [*(f"--env={shlex.quote(pair)}" for pair in env or ()), *["--dry-run"] * dry_run]
    with (
        text_to_stderr(as_json=as_json),
        showing("deploy", name, lambda: hints.command(stack, "deploy", name, *options)),
    ):
        from proxmox_swarm.runner.early_export import exporting_ahead

        with nullcontext() if confirm or dry_run or variables else exporting_ahead(stack) as ahead:
            from proxmox_swarm.operations.stacks.deploy import deploy

            wait = seconds(stack, lock_timeout)
            plan = deploy(stack, name, variables, say, confirm, dry_run=dry_run, wait=wait, ahead=ahead)
    if as_json:
        from proxmox_swarm.plan.render import as_data

        print_json(0, {"plan": plan and as_data(plan), "services": [] if dry_run else _services(stack, name)})


def _services(stack: str, name: str) -> list[dict[str, object]] | None:
    from proxmox_swarm.cli.output.services_table import service_as_data
    from proxmox_swarm.operations.stacks.status import stacks_status

    try:
        return [service_as_data(one, stack) for one in stacks_status(stack, Path.cwd(), [name]).services]
    except ReportedError as error:
        say_stderr(f"warning: {name} is deployed, but its status cannot be read: {error}")
        return None
