"""``backup``: save the swarm's state, Pulumi's state and the project to one encrypted file."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.deadline import SYSTEM_CLOCK, Clock, Deadline
from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError, OperationError, Unreachable
from proxmox_swarm.common.plural import counted
from proxmox_swarm.notices import notice, receivers
from proxmox_swarm.operations.recovery import retention
from proxmox_swarm.operations.recovery.passphrase import (
    FILE_VARIABLE,
    VARIABLES,
    backup_passphrase,
    verify_passphrase,
)
from proxmox_swarm.project import saved_files
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner import sessions
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.environment import environment_file, open_stack, use_environment
from proxmox_swarm.runner.lock import locked_error
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import Settings, schema
from proxmox_swarm.state import State
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.recovery import backup, backup_record
from proxmox_swarm.swarm.recovery.backup_file import Contents, SavedFile, write_backup

#: The name of Pulumi's exported state in a backup.
STATE = "state.json"
#: Seconds to wait for a run that changes the stack.
LOCK_TIMEOUT = 1800.0
#: Seconds that a scheduled backup waits for a manager. A missed backup starts at boot, often before the network is up.
NETWORK_TIMEOUT = 300.0
POLL = 10.0


def take_backup(
    stack: str,
    project: Path,
    to: Path | None,
    node: str,
    *,
    scheduled: bool = False,
    say: Say,
    clock: Clock = SYSTEM_CLOCK,
) -> None:
    """Write a backup to ``to``, else to the declared folder or the current folder. Raises CommandError, OperationError."""
    if to is not None and to.exists():
        raise CommandError(f"{to} already exists, and backups are never overwritten. Choose another file")
    settings = last_settings(project, stack)
    declared = require_schedule(settings) if scheduled else settings.cluster.backup
    folder = backup_folder(project, declared) if declared else None
    passphrase = backup_passphrase(os.environ)
    rotated = declared is not None and to is None
    if rotated and passphrase is None:
        raise no_passphrase_error(stack)
    if rotated and folder is not None and not folder.is_dir():
        # The folder is not created here, because it may be below a missing mount and would then fill the local disk.
        raise CommandError(f"the backup folder {folder} does not exist. Mount or create it, then run this again")
    opened = open_stack(stack, project)
    network = Deadline.after(NETWORK_TIMEOUT if scheduled else 0, clock)
    nodes, taken, state = _consistent_copy(opened, node, say, network)
    manifest = replace(taken.manifest, stack=stack, rotated=rotated)
    files: dict[str, SavedFile] = {}
    if passphrase is not None:
        verify_passphrase(opened, os.environ)
        files = {STATE: SavedFile(state.encode()), **_project_files(project, nodes.settings, folder, say)}
    name = to or (folder or Path.cwd()) / retention.file_name(stack, manifest.node, manifest.taken)
    try:
        file = write_backup(name, Contents(manifest, taken.content, files), passphrase)
    except OSError as error:
        raise CommandError(f"{name} cannot be written: {error.strerror}. No older backup was deleted") from None
    say(f"backup    {file}")
    say(f"swarm     from {manifest.node}: {format_counts(manifest.contents)}")
    _say_contents(stack, state, files, say)
    if manifest.autolock and not files:
        say("          Autolock is on: restoring requires the current unlock key. Store the key apart from the backup.")
    if declared is not None and files:
        record = backup_record.Record(
            datetime.fromisoformat(manifest.taken), f"{socket.gethostname()}:{file.absolute()}"
        )
        try:
            backup_record.write(nodes.swarm, record, backup.MANAGER_TIMEOUT)
        except OperationError as error:
            say(f"warning: the backup is complete, but its time could not be recorded for `status`: {error}")
    if declared is not None and rotated:
        try:
            for old in retention.delete_old(file, declared.keep):
                say(f"deleted   {old.name}")
        except OSError as error:
            raise CommandError(f"the backup is complete, but old backups cannot be deleted: {error}") from None


def _consistent_copy(stack: Stack, node: str, say: Say, network: Deadline) -> tuple[Inventory, backup.Backup, str]:
    """Return the nodes, a copy of the swarm's Raft state, and Pulumi's state from the same moment.

    The stack is not locked, so that a backup never makes an `up` fail. Instead, the backup waits for a running `up`, and
    starts over if an `up` ran during the copy.
    """
    deadline = Deadline.after(LOCK_TIMEOUT, network.clock)
    while True:
        _wait_for_unlock(stack, say, deadline)
        nodes = read_inventory(stack.name, stack.project)
        managers = [target.node for target in nodes.managers]
        if node and node not in managers:
            raise CommandError(f"{node} is not a declared manager. The managers are: {', '.join(managers)}")
        state = stack.run("stack", "export")
        try:
            taken = backup.take(nodes.swarm, node=node)
        except OperationError as error:
            offline = isinstance(error, NoManager | Unreachable) and not network.over
            if not offline and _live_lock(stack) is None:  # a running `up` may have restarted the manager
                raise
            network.clock.sleep(POLL)
            continue
        if _live_lock(stack) is None and stack.run("stack", "export") == state:
            return nodes, taken, state
        if deadline.over:
            raise CommandError(
                f"stack {stack.name} kept changing for {deadline.seconds / 60:.0f} minutes. Run this again"
            )


def _wait_for_unlock(stack: Stack, say: Say, deadline: Deadline) -> None:
    if (locked := _live_lock(stack)) is None:
        return
    say(f"waiting   up to {counted(round(deadline.left / 60), 'minute')}: {locked}")
    while (locked := _live_lock(stack)) is not None:
        if deadline.over:
            raise locked
        deadline.clock.sleep(POLL)


def _live_lock(stack: Stack) -> CommandError | None:
    """Return the error for a stack lock whose process may still be running, or None if there is no such lock."""
    locks = stack.locks() if stack.exists() else []
    live = (lock for lock in locks if not lock.is_here or sessions.is_pulumi_process(lock.pid))
    return next((locked_error(stack.name, lock) for lock in live), None)


def _project_files(project: Path, settings: Settings, folder: Path | None, say: Say) -> dict[str, SavedFile]:
    variables = [name for name in (*VARIABLES, "PROXMOX_SWARM_SSH_KEY") if name != "PULUMI_CONFIG_PASSPHRASE"]
    excluded = [config_home(), *(Path(os.environ[name]) for name in variables if os.environ.get(name))]
    found = saved_files.collect(project, settings, os.environ, [*excluded, *([folder] if folder else [])])
    for entry in found.left_out:
        say(f"skipped   {entry}")
    return found.files


def _say_contents(stack: str, state: str, files: Mapping[str, SavedFile], say: Say) -> None:
    if not files:
        say("warning: the backup is not encrypted. It contains the swarm's private keys and secrets, but not Pulumi's")
        say(f"         state or the settings. For a complete backup, set {FILE_VARIABLE} in {environment_file(stack)}")
        return
    resources = State.from_export(state).resources
    contents = f"{counted(resources, 'resource')}, {counted(len(files) - 1, 'file')}"
    say(f"project   Pulumi's state with {contents}; encrypted and verified")
    say("excluded  the backup's passphrase, your SSH key, the API token, volumes and data disks")


def notify_of_backup(stack: str, error: BaseException | None, say: Say) -> None:
    """Send the result of a scheduled backup to the receivers that the stack's environment names."""
    try:
        with suppress(
            CommandError
        ):  # the backup may have failed before the environment file was read, or because of it
            use_environment(stack, os.environ)
        receivers.notify(receivers.find([()] * len(receivers.KINDS), os.environ), notice.of_backup(stack, error), say)
    except CommandError as unusable:
        say(f"warning: no notification was sent: {unusable}")


def require_schedule(settings: Settings) -> schema.Backup:
    """Return the declared backup schedule. Raises CommandError if there is none."""
    if settings.cluster.backup is None:
        raise CommandError(
            f"stack {settings.stack} declares no backups. In {settings.source}, add "
            "`backup: {folder: /mnt/nas/swarm}` under `cluster`, with your own folder"
        )
    return settings.cluster.backup


def no_passphrase_error(stack: str) -> CommandError:
    """Return the error for a scheduled backup that has no passphrase."""
    return CommandError(
        f"stack {stack} has no passphrase to encrypt its backups with. Set PULUMI_CONFIG_PASSPHRASE_FILE, or {FILE_VARIABLE} "
        f"for a separate backup passphrase, in {environment_file(stack)}; then run `{hints.command(stack, 'backup')}`"
    )


def backup_folder(project: Path, declared: schema.Backup) -> Path:
    """Return the local path of the declared backup folder."""
    return project / os.path.expanduser(declared.folder)  # noqa: PTH111 - Path raises for an unknown user


def default_file(nodes: Inventory, node: str) -> Path:
    """Return the default path for a backup of a node."""
    return Path.cwd() / retention.file_name(nodes.settings.stack, node, datetime.now(UTC).isoformat())


def format_counts(contents: Mapping[str, int]) -> str:
    """Format the object counts of a backup."""
    counts = (counted(count, kind.removesuffix("s"), kind) for kind, count in contents.items())
    return ", ".join(counts) or "contents not counted"
