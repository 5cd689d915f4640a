"""The ``stacks`` commands and ``rebalance``.

The operations are imported late, because that takes a second and ``stacks up`` prints its first line before then.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    SERVICE_HELP,
    ChangedStackOption,
    NamedStackOption,
    StackOption,
    YesOption,
    confirmation,
    is_stack_named,
    say,
)
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.cli.output.json_output import JsonOption, unknown_on_error
from proxmox_swarm.cli.stacks_add import add_command
from proxmox_swarm.common import hints
from proxmox_swarm.swarm.objects.labels import AUTO_UPDATE

app = typer.Typer()
NamesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[NAME]...", help="The names of declared Docker stacks. Default: all.")
]


group = typer.Typer(invoke_without_command=True)
app.add_typer(group, name="stacks")
group.command("add")(add_command)


@group.callback()
def stacks_command(
    context: typer.Context, stack: NamedStackOption = DEFAULT_STACK, as_json: JsonOption = False
) -> None:
    """Manage the Docker stacks of a cluster.

    Without a command, runs `stacks status`.
    """
    named = is_stack_named(context)
    if context.invoked_subcommand is None:
        status_command(None, stack if named else stack_choice.choose(), as_json=as_json)
    else:  # options before the subcommand apply to the subcommand
        context.default_map = {context.invoked_subcommand: {"as_json": as_json, **({"stack": stack} if named else {})}}


@group.command("up")
def up_command(names: NamesArgument = None, stack: ChangedStackOption = DEFAULT_STACK, yes: YesOption = False) -> None:
    """Deploy Docker stacks that are down, in dependency order.

    Like `up`, this also applies all other pending changes to the cluster.
    """
    confirm = confirmation(stack, yes=yes)
    with showing("up", f"stack {stack}", lambda: hints.command(stack, "stacks", "up", *(names or []))):
        from proxmox_swarm.cli.output.nodes_table import print_cluster
        from proxmox_swarm.operations.context import prepare_run
        from proxmox_swarm.operations.stacks.lifecycle import up

        up(prepare_run(stack, say), names or [], say, confirm, print_cluster)


@group.command("down")
def down_command(
    names: NamesArgument = None,
    remove_volumes: Annotated[
        bool, typer.Option("--volumes", help="Also delete the stacks' named volumes and all data in them.")
    ] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: YesOption = False,
) -> None:
    """Remove Docker stacks from the swarm, in reverse dependency order.

    The nodes are not changed. The next `stacks up` or `up` deploys the stacks again.
    """
    confirm = confirmation(stack, yes=yes)
    arguments = ["stacks", "down", *(names or []), *["--volumes"] * remove_volumes]
    with showing("down", f"stack {stack}", lambda: hints.command(stack, *arguments)):
        from proxmox_swarm.operations.context import prepare_run
        from proxmox_swarm.operations.stacks.lifecycle import down

        down(prepare_run(stack, say), names or [], say, confirm, remove_volumes=remove_volumes)


@group.command("rollback")
def rollback_command(
    target: Annotated[str, typer.Argument(metavar="STACK|SERVICE", help=SERVICE_HELP)],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be rolled back, and change nothing.")
    ] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: YesOption = False,
) -> None:
    """Undo the last deployment of a Docker stack or a service.

    A second rollback changes nothing. Your Compose files are not changed, so revert them before the next `up`.
    """
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.rollback import rollback
    from proxmox_swarm.project.declaration import read_declaration
    from proxmox_swarm.runner.environment import open_stack

    confirm = confirmation(stack, yes=yes or dry_run)
    enter_stack(stack)
    declared = read_declaration(stack, Path.cwd())
    rollback(open_stack(stack, Path.cwd()), declared, target, say, confirm, dry_run=dry_run)


@group.command("restart")
def restart_command(names: NamesArgument = None, stack: ChangedStackOption = DEFAULT_STACK) -> None:
    """Restart all tasks of Docker stacks, one service at a time.

    Each service restarts according to its update policy.
    """
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.lifecycle import restart

    enter_stack(stack)
    restart(stack, Path.cwd(), names or [], say)


ImportedArgument = Annotated[
    list[str], typer.Argument(metavar="NAME...", help="The names of running Docker stacks or services.")
]


@group.command("import")
def import_command(
    names: ImportedArgument,
    under: Annotated[
        str, typer.Option("--as", metavar="STACK", help="Import all services into this Docker stack.")
    ] = "",
    folder: Annotated[
        str, typer.Option("--to", metavar="FOLDER", help="Write the Compose file to this folder. Default: stacks/NAME.")
    ] = "",
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace an existing Compose file.")] = False,
    stack: StackOption = DEFAULT_STACK,
) -> None:
    """Write a Compose file for running services, so that `up` can adopt them.

    Changes no service.
    """
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.import_service import Options, import_stacks

    enter_stack(stack)
    import_stacks(stack, Path.cwd(), names, say, Options(under, folder, overwrite))


@group.command("update")
def update_command(
    names: NamesArgument = None,
    service: Annotated[
        list[str] | None, typer.Option("--service", metavar="NAME", help="Update only this service. Repeatable.")
    ] = None,
    auto: Annotated[
        bool, typer.Option("--auto", help=f'Update only services with the deploy label {AUTO_UPDATE}: "true".')
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="List the new images without deploying them.")] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Deploy new images of unchanged tags, such as `latest`, one service at a time."""
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.update import update

    enter_stack(stack)
    update(stack, Path.cwd(), names or [], say, services=service or [], auto=auto, dry_run=dry_run)


@group.command("upgrade")
def upgrade_command(
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[NAME]...", help="The shipped stacks. Default: all.")
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the difference, and change nothing.")] = False,
    _stack: Annotated[str, typer.Option("--stack", "-s", hidden=True)] = "",  # All clusters share the files.
) -> None:
    """Update the files that `stacks add` copied to those of this release.

    Shows the difference, and keeps your edits. Nothing is deployed until the next `up`.
    """
    from proxmox_swarm.operations.stacks.upgrade import upgrade

    upgrade(Path.cwd(), names or [], say, dry_run=dry_run)


@group.command("move")
def move_command(
    volume: Annotated[str, typer.Argument(help="The volume's name on the node, such as storage_data.")],
    to: Annotated[str, typer.Option("--to", metavar="NODE", help="The destination node.")],
    source: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="NODE",
            help="The source node. Default: the volume's home, else the only other node that has it.",
        ),
    ] = "",
    replace: Annotated[
        bool,
        typer.Option("--replace", help="Overwrite a volume of the same name on the destination. Its data is lost."),
    ] = False,
    remove_source: Annotated[
        bool, typer.Option("--remove-source", help="Remove the original after the copy is verified.")
    ] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Copy the local volume of a stopped service to another node, and make that node its home.

    `volumes move` also stops and starts the services.
    """
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.move import move
    from proxmox_swarm.swarm.transfer.move.request import Request

    enter_stack(stack)
    move(Path.cwd(), Request(stack, volume, to, source, manual=True, replace=replace, remove_source=remove_source), say)


@group.command("status")
def status_command(
    names: NamesArgument = None, stack: StackOption = DEFAULT_STACK, as_json: JsonOption = False
) -> None:
    """List services with their tasks, image, age, nodes and last failure.

    Exit status: 0 all services are running, 1 a service is not running, 3 the status could not be read.
    """
    from proxmox_swarm.cli.output.services_table import print_services
    from proxmox_swarm.operations.context import enter_stack

    with unknown_on_error(as_json=as_json):
        enter_stack(stack)
        sys.exit(print_services(stack, Path.cwd(), names or [], as_json=as_json))


@app.command("rebalance")
def rebalance_command(
    service: Annotated[
        list[str] | None, typer.Option("--service", metavar="NAME", help="Rebalance only this service. Repeatable.")
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the uneven services without restarting them.")
    ] = False,
    timeout: Annotated[float, typer.Option(metavar="SECONDS", help="The timeout for updating one service.")] = 600,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Spread tasks evenly over the nodes, for example after a node was offline.

    This RESTARTS every task of each service that is spread unevenly.
    """
    from proxmox_swarm.operations.context import enter_stack
    from proxmox_swarm.operations.stacks.rebalance import rebalance

    enter_stack(stack)
    rebalance(stack, Path.cwd(), service or [], say, dry_run=dry_run, timeout=timeout)
