"""The ``volumes`` commands."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.filesize import decimal
from rich.table import Table
from rich.text import Text

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    ChangedStackOption,
    NamedStackOption,
    is_stack_named,
    say,
    say_stderr,
)
from proxmox_swarm.cli.output.json_output import EXIT_UNKNOWN, JsonOption, print_json, unknown_on_error
from proxmox_swarm.cli.output.nodes_table import console
from proxmox_swarm.cli.volume_backups import backup_as_data, backup_command, restore_command
from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.text import printable
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.stacks.volumes import VolumeList, list_volumes
from proxmox_swarm.project.declaration import read_declaration
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.data.volume_usage import VolumeUse
from proxmox_swarm.swarm.transfer.backups import catalog
from proxmox_swarm.swarm.transfer.move.request import START_TIMEOUT, Mode, Request

_PROBLEMS = {
    "unreachable": "(the node is unreachable)",
    "removed": "(the node was removed)",
    "missing": "(the data is missing on this node)",
}

app = typer.Typer()
group = typer.Typer(invoke_without_command=True)
app.add_typer(group, name="volumes")
group.command("backup")(backup_command)
group.command("restore")(restore_command)


@group.callback()
def volumes_command(
    context: typer.Context,
    stack: NamedStackOption = DEFAULT_STACK,
    as_json: JsonOption = False,
) -> None:
    """List the volumes and bind-mounted paths on all nodes, with their size, home, last backup and services.

    Prints a warning for each unreachable node. Exits with status 3 if no node is reachable.
    """
    if context.invoked_subcommand is None:
        stack = stack if is_stack_named(context) else stack_choice.choose()
        hints.record_stack(stack)
        _print_list(stack, as_json=as_json)
    else:  # options before the subcommand apply to the subcommand
        named = {"stack": stack} if is_stack_named(context) else {}
        context.default_map = {context.invoked_subcommand: {"as_json": as_json, **named}}


@group.command("move")
def move_command(
    volume: Annotated[str, typer.Argument(help="A volume, such as shop_data, or the absolute path of a bind mount.")],
    to: Annotated[str, typer.Option("--to", metavar="NODE", help="The new home.")],
    source: Annotated[
        str, typer.Option("--from", metavar="NODE", help="The source node, if the data has no home or several homes.")
    ] = "",
    empty: Annotated[bool, typer.Option("--empty", help="Start without the data, instead of copying it.")] = False,
    existing: Annotated[
        bool, typer.Option("--existing", help="Use the copy that the new home already has, instead of copying.")
    ] = False,
    timeout: Annotated[
        float, typer.Option(metavar="SECONDS", min=1, help="The timeout for starting the services.")
    ] = START_TIMEOUT,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Move data to another node, together with the services that use it.

    This STOPS those services while the data is copied and verified. Their other data moves too. No copy is deleted.
    To finish an interrupted move, run the same command again. To cancel it, move the data to its current home.
    """
    from proxmox_swarm.operations.stacks.move import move

    if empty and existing:
        raise typer.BadParameter("use either --empty or --existing")
    mode: Mode = "empty" if empty else "existing" if existing else "copy"
    enter_stack(stack)
    move(Path.cwd(), Request(stack, volume, to, source, mode, timeout), say)


def _print_list(stack: str, *, as_json: bool) -> None:
    with unknown_on_error(as_json=as_json):
        enter_stack(stack)
        declared = read_declaration(stack, Path.cwd())
        found = list_volumes(declared)
    code = EXIT_UNKNOWN if len(found.offline) == len(declared.deployed.nodes) else 0
    if as_json:
        offline = [{"node": node, "error": error_text} for node, error_text in found.offline.items()]
        listed = {
            key: [_as_data(volume, found) for volume in found.volumes if mounts.kind_of(volume.name) == kind]
            for key, kind in (("volumes", "volume"), ("paths", "path"))
        }
        homes = [
            {"key": h.key, "node": h.node, "movingTo": h.moving_to or None, "problem": found.absent.get(h)}
            for h in found.homes
        ]
        print_json(code, {**listed, "homes": homes, "offline": offline, "warnings": found.warnings})
        sys.exit(code)
    if found.volumes or found.absent:
        console().print(_table(found))
    elif not code:
        say("the reachable nodes have no volumes" if found.offline else "there are no volumes")
    for home in found.homes:
        if home.moving_to:
            command = Request(stack, home.key, home.moving_to).command
            say(
                f"The move of {home.key} to {home.moving_to} is unfinished, and its services are stopped. If it was "
                f"interrupted, finish it with {command()}, or cancel it with {command(to=home.node)}"
            )
    if any(volume.state == "left-behind" for volume in found.volumes):
        say(
            f"Data that is left behind may be the only copy. Before you delete it, see {manual.page('volumes#list-volumes')}"
        )
    for node, error_text in found.offline.items():
        say_stderr(f"warning: the volumes on {node} are missing from the list: {error_text}")
    for warning in found.warnings:
        say_stderr(f"warning: {warning}")
    sys.exit(code)


def _table(found: VolumeList) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in ("VOLUME", "NODE", "SIZE", "STORAGE", "HOME", "BACKUP", "USED BY"):
        table.add_column(column, justify="right" if column == "SIZE" else "left", overflow="fold")

    def backup(key: str, node: str) -> str:
        last = catalog.last(found.backups or (), key, node)
        return "?" if found.backups is None else last.age if last else "none"

    rows = [
        (home.key, home.node, "?", "unknown", home.node, backup(home.key, home.node), _PROBLEMS[why])
        for home, why in found.absent.items()
    ]
    for volume in found.volumes:
        size = decimal(volume.size) if volume.size is not None else "?" if volume.local else "-"
        name = volume.name if volume.key == volume.name else f"{volume.name} ({volume.key})"
        storage = volume.location.place.replace("-", " ")
        last = backup(volume.key, volume.node) if volume.local else "-"
        rows.append((name, volume.node, size, storage, volume.home or "-", last, _used_by(volume)))
    for row in sorted(rows):
        table.add_row(*(Text(printable(cell)) for cell in row))
    return table


def _used_by(volume: VolumeUse) -> str:
    users = ", ".join(volume.users)
    return {
        "in-use": users,
        "idle": f"{users} (not running here)",
        "stack-down": f"stack {volume.stack} (down)",
        "left-behind": f"left behind: {users} runs on {', '.join(volume.elsewhere)}"
        if volume.elsewhere
        else "left behind",
        "unknown": "no running container",
    }[volume.state]


def _as_data(volume: VolumeUse, found: VolumeList) -> dict[str, Any]:
    last = catalog.last(found.backups or (), volume.key, volume.node)
    return {
        "name": volume.name,
        "node": volume.node,
        "stack": volume.stack or None,
        "size": volume.size,
        "local": volume.local,
        "state": volume.state,
        "usedBy": list(volume.users),
        "elsewhere": list(volume.elsewhere),
        "key": volume.key,
        "path": volume.location.path or None,
        "storage": volume.location.place.value,
        "home": volume.home or None,
        "copies": list(volume.copies),
        "lastBackup": last and backup_as_data(last),
    }
