"""The commands ``volumes backup`` and ``volumes restore``. :mod:`cli.commands.volumes` adds them to its group."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    ChangedStackOption,
    StackOption,
    YesOption,
    confirmation,
    say,
    say_stderr,
)
from proxmox_swarm.cli.output.json_output import JsonOption, print_json
from proxmox_swarm.common.text import printable
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.move.request import START_TIMEOUT

_NAME = "A volume, the absolute path of a bind mount, or a Docker stack."


def backup_command(
    names: Annotated[list[str] | None, typer.Argument(metavar="[NAME]...", help=f"{_NAME} Default: all data.")] = None,
    verify: Annotated[
        bool, typer.Option("--verify", help="Also restore the backups into scratch space, and check them.")
    ] = False,
    listing: Annotated[bool, typer.Option("--list", help="List the backups instead of making one.")] = False,
    start_fresh: Annotated[
        bool,
        typer.Option(
            "--start-fresh",
            help="Make no backup, and stop `status` from offering an earlier cluster's backups of this data. They are kept.",
        ),
    ] = False,
    as_json: JsonOption = False,
    stack: StackOption = DEFAULT_STACK,
) -> None:
    """Back up the services' data now, in addition to the nightly backup.

    The command needs the Docker stack `backup`.
    """
    from proxmox_swarm.operations.stacks import backups

    if (verify and listing) or (as_json and not listing):
        raise typer.BadParameter("use either --verify or --list, and --json only with --list")
    if start_fresh and (verify or listing or not names):
        raise typer.BadParameter("--start-fresh needs a name, and cannot be combined with --verify or --list")
    enter_stack(stack)
    if start_fresh:
        backups.start_fresh(stack, Path.cwd(), names or [], say)
        return
    if not listing:
        backups.back_up(stack, Path.cwd(), names or [], say, verify=verify)
        return
    found = backups.list_backups(stack, Path.cwd(), names or [], say_stderr)
    if as_json:
        print_json(0, {"backups": [backup_as_data(backup) for backup in found]})
    else:
        say("\n".join(printable(f"{backup.key}: {backup}") for backup in found) or "there are no backups")


def restore_command(
    name: Annotated[str, typer.Argument(help=_NAME)],
    at: Annotated[
        str,
        typer.Option(
            metavar="TIME",
            help="Use the last backup up to this time, such as 2026-01-31, 2026-01-31T14:00 (UTC) or 2d, or a backup's ID.",
        ),
    ] = "",
    to: Annotated[str, typer.Option("--to", metavar="NODE", help="The new home. Default: the present home.")] = "",
    source: Annotated[
        str,
        typer.Option("--from", metavar="NODE", help="The node that made the backup, if several have their own copy."),
    ] = "",
    into: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Replace the data of this other Docker stack, volume or path instead."),
    ] = None,
    download: Annotated[
        Path | None,
        typer.Option(metavar="PATH", help="Only write the dump or the files to this new path on your computer."),
    ] = None,
    file: Annotated[
        str,
        typer.Option(metavar="PATH", help="With --download: one file or folder, from the top of the volume or path."),
    ] = "",
    skip_jobs: Annotated[
        bool, typer.Option("--skip-jobs", help="Do not run migrations again, for example to undo one.")
    ] = False,
    timeout: Annotated[
        float, typer.Option(metavar="SECONDS", min=1, help="The timeout for starting the services, and for each job.")
    ] = START_TIMEOUT,
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: YesOption = False,
) -> None:
    """Restore data from its backup, in its place, into another Docker stack, or to your computer.

    The data's services RESTART once the restored copy is complete, and migrations that are newer than the backup run
    again. The present data is kept under another name. With --into or --download, NAME itself is not changed.
    """
    from proxmox_swarm.operations.stacks import backups
    from proxmox_swarm.swarm.transfer.backups.selection import Restore

    if into == "":  # An unset shell variable must not turn a copy into a restore of the source.
        raise typer.BadParameter("--into needs a name")
    if download and (into or to or skip_jobs):
        raise typer.BadParameter("--download changes nothing in the cluster, so omit --into, --to and --skip-jobs")
    if file and not download:
        raise typer.BadParameter("use --file only with --download")
    request = Restore(stack, name, to, source, timeout=timeout, at=at, into=into or "", skip_jobs=skip_jobs)
    if download:
        target = download.absolute()
        enter_stack(stack)
        backups.download(Path.cwd(), request, target, file, say)
        return
    confirm = confirmation(stack, yes=yes)
    enter_stack(stack)
    backups.restore(Path.cwd(), request, say, confirm)


def backup_as_data(backup: Backup) -> dict[str, object]:
    """Return a backup as JSON data."""
    return {
        "id": backup.id,
        "key": backup.key,
        "time": backup.when,
        "node": backup.node,
        "size": backup.size,
        "dump": bool(backup.dump),
    }
