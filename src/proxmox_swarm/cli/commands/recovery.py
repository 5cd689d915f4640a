"""The commands for disaster recovery."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    ChangedStackOption,
    KeyOption,
    YesOption,
    ask,
    confirmation,
    key_from_stdin,
    say,
    say_stderr,
)
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.common import hints
from proxmox_swarm.common.interrupts import Terminated
from proxmox_swarm.operations.context import enter_stack, prepare_run
from proxmox_swarm.operations.recovery import timer
from proxmox_swarm.operations.recovery.backup import notify_of_backup, take_backup
from proxmox_swarm.operations.recovery.forget_host import forget_host
from proxmox_swarm.operations.recovery.recover import Choices, recover
from proxmox_swarm.operations.recovery.repair import repair
from proxmox_swarm.operations.recovery.restore import check_stack, restore
from proxmox_swarm.operations.recovery.unlock import unlock
from proxmox_swarm.runner.environment import open_stack, use_environment

app = typer.Typer()


@app.command("backup")
def backup_command(
    stack: ChangedStackOption = DEFAULT_STACK,
    to: Annotated[
        Path | None,
        typer.Option(
            "--to",
            metavar="FILE",
            help="Write to this file, which retention never deletes. Default: a new file in cluster.backup.folder, "
            "else in the current folder.",
        ),
    ] = None,
    node: Annotated[
        str, typer.Option("--node", metavar="NODE", help="The manager to copy from. Default: the first reachable one.")
    ] = "",
    scheduled: Annotated[
        bool,
        typer.Option(
            "--scheduled", help="Run as a timer does: wait for the network, and send a notification on failure."
        ),
    ] = False,
    # Accepted for old scripts and ignored: a backup no longer stops a manager.
    allow_quorum_loss: Annotated[bool, typer.Option("--allow-quorum-loss", "--stop-decisions", hidden=True)] = False,
) -> None:
    """Save the swarm's Raft state, Pulumi's state and the project's files to one encrypted file.

    The cluster keeps running. The backup does not contain the passphrase, your SSH key, the API token, volumes or data
    disks.
    """
    try:
        enter_stack(stack)
        take_backup(stack, Path.cwd(), to, node, scheduled=scheduled, say=say)
    except (Exception, Terminated) as error:  # a timer's timeout is a SIGTERM
        if scheduled:
            notify_of_backup(stack, error, say_stderr)
        raise
    if scheduled:
        notify_of_backup(stack, None, say_stderr)


@app.command("backup-timer")
def backup_timer_command(
    stack: ChangedStackOption = DEFAULT_STACK,
    scheduler: Annotated[
        timer.Scheduler | None,
        typer.Option(
            help="The scheduler; user and system are systemd timers. Default: launchd on macOS, system for root, else user."
        ),
    ] = None,
    to: Annotated[
        Path | None,
        typer.Option("--to", metavar="FOLDER", help="Write the timer's files here instead of installing them."),
    ] = None,
    remove: Annotated[bool, typer.Option("--remove", help="Stop and delete the timer. Backups are kept.")] = False,
) -> None:
    """Install a timer on this computer that takes the backups declared in cluster.backup.

    Run this command again after you change the schedule.
    """
    scheduler = scheduler or timer.default_scheduler()
    if remove and to is not None:
        raise typer.BadParameter("--remove deletes the installed timer and cannot be combined with --to")
    if remove:
        timer.remove_timer(stack, Path.cwd(), scheduler, say)
        return
    use_environment(stack, os.environ)
    timer.install_timer(stack, Path.cwd(), scheduler, to, say, say_stderr)


OthersOption = Annotated[
    bool,
    typer.Option(
        "--confirm-others-offline",
        help="Confirm that managers in an unknown state are powered off or permanently lost.",
    ),
]
OldOthersOption = Annotated[bool, typer.Option("--others-are-gone", hidden=True)]


@app.command("recover")
def recover_command(
    stack: ChangedStackOption = DEFAULT_STACK,
    to: Annotated[
        Path | None,
        typer.Option(
            "--to",
            metavar="FILE",
            help="Back up the surviving manager to this file. Default: a file in the current folder.",
        ),
    ] = None,
    yes: YesOption = False,
    confirm_others_offline: OthersOption = False,
    key_on_stdin: KeyOption = False,
    others_are_gone: OldOthersOption = False,
) -> None:
    """Recover from a lost quorum by forcing a new cluster from the manager with the newest Raft log.

    That manager is backed up first. It becomes the only manager, and its containers restart. This cannot be undone.
    """
    enter_stack(stack)
    offline = confirm_others_offline or others_are_gone
    choices = Choices(yes=yes, others_offline=offline, key=key_from_stdin() if key_on_stdin else None)
    recover(stack, Path.cwd(), to, choices, say, ask)


@app.command("restore")
def restore_command(
    file: Annotated[Path, typer.Argument(help="A backup file that `backup` or `recover` wrote.")],
    node: Annotated[
        str,
        typer.Option(
            "--node", metavar="NODE", help="The manager that the backup was taken from. Default: as in the file."
        ),
    ] = "",
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: YesOption = False,
    confirm_others_offline: OthersOption = False,
    discard_newer: Annotated[
        bool, typer.Option("--discard-newer", help="Restore the backup even if a manager has a newer Raft log.")
    ] = False,
    overwrite_state: Annotated[
        bool, typer.Option("--overwrite-state", help="Replace Pulumi's state with the backup's. A copy is kept.")
    ] = False,
    overwrite_settings: Annotated[
        bool,
        typer.Option("--overwrite-settings", help="Replace the project's files with the backup's. Copies are kept."),
    ] = False,
    key_on_stdin: KeyOption = False,
    others_are_gone: OldOthersOption = False,
) -> None:
    """Restore the project's files, Pulumi's state and the swarm from a backup.

    By default only what is lost is restored: missing files into the current folder, the state into an empty backend,
    and then the swarm.
    """
    check_stack(file, stack)
    enter_stack(stack)
    offline = confirm_others_offline or others_are_gone
    key = key_from_stdin() if key_on_stdin else None
    choices = Choices(yes, offline, discard_newer, key, overwrite_state, overwrite_settings)
    restore(stack, Path.cwd(), file, node, choices, say, ask, _ask_secret if sys.stdin.isatty() else None)


def _ask_secret(question: str) -> str:
    return str(typer.prompt(question, hide_input=True))


@app.command("unlock")
def unlock_command(key_on_stdin: KeyOption = False, stack: ChangedStackOption = DEFAULT_STACK) -> None:
    """Unlock managers that are locked after their Docker Engine restarted."""
    enter_stack(stack)
    names = unlock(stack, Path.cwd(), key_from_stdin() if key_on_stdin else None)
    say(f"unlocked: {', '.join(names)}" if names else "no declared manager is locked; nothing changed")


@app.command("forget-host")
def forget_host_command(
    host: Annotated[str, typer.Argument(help="The Proxmox VE host that is permanently lost.")],
    stack: ChangedStackOption = DEFAULT_STACK,
    yes: Annotated[bool, typer.Option("--yes", help="Skip the confirmation.")] = False,
) -> None:
    """Remove the nodes of a permanently lost Proxmox VE host from the swarm and from Pulumi's state.

    Afterwards, `up` works without that host.
    """
    enter_stack(stack)

    def confirm(name: str) -> bool:
        return yes or typer.prompt("Type the host's name to continue", default="", show_default=False) == name

    forget_host(open_stack(stack, Path.cwd()), host, say, confirm)


@app.command("repair")
def repair_command(
    stack: ChangedStackOption = DEFAULT_STACK,
    cancelled: Annotated[
        bool,
        typer.Option("--cancelled", help="Confirm that you ran `pulumi cancel` and that no other run is in progress."),
    ] = False,
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node",
            metavar="NODE",
            help="Repair this node after a VM restore, a snapshot rollback or a detached data disk. Repeatable.",
        ),
    ] = None,
    yes: YesOption = False,
) -> None:
    """Clean up after a plain `pulumi up` that was killed, or bring a restored node back under management.

    Without --node, releases the lock, removes unfinished VMs and clears pending operations. `proxmox-swarm up` does
    this automatically.

    With --node, makes the node's restored disk its data disk, keeps the previous disk, starts the VM, and runs `up`.
    """
    words = [*(f"--node {name}" for name in node or ()), *["--cancelled"] * cancelled]
    with showing("repair", f"stack {stack}", lambda: hints.command(stack, "repair", *words)):
        if node:
            _repair_nodes(stack, node, yes=yes, cancelled=cancelled)
        else:
            repair(prepare_run(stack, say), say, cancelled=cancelled)


def _repair_nodes(stack: str, names: list[str], *, yes: bool, cancelled: bool) -> None:
    # The other commands of this module do not need these slow imports.
    from proxmox_swarm.cli.output.nodes_table import print_cluster
    from proxmox_swarm.operations.plan import describe
    from proxmox_swarm.operations.recovery.repair_node import repair_nodes
    from proxmox_swarm.runner.operations.up import up

    confirm = confirmation(stack, yes=yes)
    opened = prepare_run(stack, say)
    repair_nodes(opened, names, say, confirm, cancelled=cancelled)
    up(opened, say, confirm=confirm, describe=describe, report=print_cluster)
