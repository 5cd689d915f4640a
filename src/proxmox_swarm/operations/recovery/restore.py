"""``restore``: restore the project's files, Pulumi's state and the swarm, in this order, if they are missing."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery.backup import STATE
from proxmox_swarm.operations.recovery.passphrase import FILE_VARIABLE, backup_passphrase
from proxmox_swarm.operations.recovery.recover import Ask, Choices, restore_swarm
from proxmox_swarm.project import saved_files
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.backend import PASSPHRASE, data_home, has_backend
from proxmox_swarm.runner.declared import is_in_program, read_state
from proxmox_swarm.runner.environment import environment_file, pulumi_home, use_environment, use_tools
from proxmox_swarm.runner.run import Say, lock_stack, state_home
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.virtualenv import require_virtualenv
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.recovery import restore as restoring
from proxmox_swarm.swarm.recovery.backup_file import Contents, read_backup, read_manifest
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES

#: Seconds to search for a manager, to find out whether the swarm still works.
MANAGER_TIMEOUT = 5.0
MAX_LISTED_FILES = 5


def check_stack(file: Path, stack: str) -> None:
    """Reject another Pulumi stack's backup, unless this stack has its swarm. Raises CommandError, BackupUnusable."""
    manifest, _ = read_manifest(file)
    if manifest.stack in ("", stack):
        return
    with suppress(CommandError, OSError):  # The stack may have been renamed.
        use_environment(stack, os.environ)
        if read_state(Path.cwd(), stack).swarm_id == manifest.cluster_id:
            return
    raise CommandError(f"{file} is a backup of stack {manifest.stack}, not of {stack}: add --stack {manifest.stack}")


def restore(
    stack: str,
    project: Path,
    file: Path,
    node: str,
    choices: Choices,
    say: Say,
    ask: Ask,
    ask_secret: Callable[[str], str] | None = None,
) -> None:
    """Restore a backup of any format. It is safe to run this again. Raises CommandError, OperationError."""
    saved = _open(file, stack, ask_secret)
    if STATE in saved.files:
        State.from_export(saved.files[STATE].data)  # refuses a newer format before any file is written
    manifest = saved.manifest
    node = node or manifest.node
    restoring.check(manifest, manifest.cluster_id, node)
    if saved.files and _restore_project(stack, project, saved, choices, say) and _is_swarm_working(stack, project):
        say("swarm     has a leader, so it was not changed")
        say(f"next: {hints.command(stack, 'plan')}    (shows how the swarm differs from what was restored)")
        return
    restore_swarm(stack, project, saved, node, choices, say, ask)


def _open(file: Path, stack: str, ask_secret: Callable[[str], str] | None) -> Contents:
    if not read_manifest(file)[1]:
        return read_backup(file)
    passphrase = backup_passphrase(os.environ)
    if passphrase is not None:
        return read_backup(file, passphrase)
    if ask_secret is None:
        raise CommandError(
            f"{file} is encrypted. Set {PASSPHRASE[1]}, or {FILE_VARIABLE} if backups have their own passphrase, "
            f"in {environment_file(stack)} (NAME=value, mode 0600) or in the environment"
        )
    passphrase = ask_secret(f"Passphrase of stack {stack}")
    saved = read_backup(file, passphrase)
    os.environ.setdefault(PASSPHRASE[0], passphrase)
    return saved


def _restore_project(name: str, project: Path, saved: Contents, choices: Choices, say: Say) -> bool:
    """Restore the files and the state that are missing or are to be overwritten. Return whether anything was restored."""
    is_project = (project / "Pulumi.yaml").exists()
    if not is_project and any(entry.name[0] != "." and ".backup" not in entry.name for entry in project.iterdir()):
        raise CommandError(
            f"{project} is not empty and has no Pulumi.yaml. Run this in the project's folder, or in an empty folder. "
            "Nothing was changed"
        )
    found = saved_files.compare(project, saved.files)
    replaced_folder = project / f".before-restore-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    use_tools(os.environ, say)
    stack = Stack(name, project, os.environ)
    cluster_id = _recorded_swarm(stack) if is_project else None
    if cluster_id and not choices.overwrite_state:
        restoring.check(saved.manifest, cluster_id, saved.manifest.node)
    # In a project that is in use, a missing file was deleted on purpose.
    in_use = cluster_id is not None and ((project / f"Pulumi.{name}.yaml").exists() or is_in_program(project, name))
    to_restore = found.missing | found.different if choices.overwrite_settings else {} if in_use else found.missing
    try:
        saved_files.put(project, to_restore, replaced_folder)
    except OSError as error:
        raise CommandError(f"the backup's files cannot be written to {project}", str(error)) from None
    if to_restore:
        with suppress(CommandError):  # this links a missing .venv; `up` reports an unsuitable .venv
            require_virtualenv(project)
        replaced = f"; the replaced files are in {replaced_folder}" if replaced_folder.exists() else ""
        say(f"files     restored {_listed(to_restore)}{replaced}")
    if outside := [path for path in to_restore if path.parts[0] == saved_files.RESTORED_OUTSIDE]:
        say(
            f"to do     these files were outside the project; move them to the paths in the settings: {_listed(outside)}"
        )
    if kept := (found.missing.keys() | found.different.keys()) - to_restore.keys():
        say(f"files     differ from the backup and were kept: {_listed(kept)}. To restore them: --overwrite-settings")
    use_tools(os.environ, say, to_run=name).link_plugins(pulumi_home(os.environ))  # this needs the restored settings
    return _restore_state(stack, saved, choices, say) or bool(to_restore)


def _restore_state(stack: Stack, saved: Contents, choices: Choices, say: Say) -> bool:
    if not has_backend(stack.project, stack.environment):
        raise CommandError(
            f"Pulumi has no backend to restore stack {stack.name} into. Set PULUMI_BACKEND_URL in "
            f"{environment_file(stack.name)} (NAME=value, mode 0600), for example to file://{data_home() / 'state'}, "
            "then run this again"
        )
    has_state = _recorded_swarm(stack) is not None
    if has_state and not choices.overwrite_state:
        say(f"state     kept as it is in {stack.backend()}. To restore the backup's: --overwrite-state")
        return False
    if (folder := stack.state_folder()) is not None:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not stack.exists():
        stack.create_without_salt()
    with lock_stack(stack, say):
        if has_state:
            kept = state_home() / f"{stack.name}-before-restore-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.json"
            kept.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            atomic.write(kept, stack.run("stack", "export"), mode=atomic.PRIVATE)
            say(f"state     the previous state is saved in {kept}")
        stack.replace_state(json.loads(saved.files[STATE].data))
    say(f"state     of {saved.manifest.taken} imported into {stack.backend()}")
    return True


def _recorded_swarm(stack: Stack) -> str | None:
    """Return the swarm id in the stack's state: "" if the state has no swarm yet, None if the state is missing or empty."""
    if not (has_backend(stack.project, stack.environment) and stack.exists()):
        return None
    state = stack.state()
    return state.outputs.cluster_id if state.resources else None


def _is_swarm_working(stack: str, project: Path) -> bool:
    """Return whether the swarm has a leader and no unfinished restore."""
    swarm = read_inventory(stack, project).swarm
    try:
        manager = swarm.manager(swarm.deadline(MANAGER_TIMEOUT))
    except NoManager:
        return False
    return not SSH_FILES.look(manager.target).recovering


def _listed(paths: Collection[Path]) -> str:
    names = [str(path) for path in sorted(paths, key=lambda path: (len(path.parts), path.suffix != ".yaml", path))]
    return ", ".join(names[:MAX_LISTED_FILES]) + (
        f" and {len(names) - MAX_LISTED_FILES} more" if len(names) > MAX_LISTED_FILES else ""
    )
