"""``stacks upgrade``: bring the project's copies of shipped stacks up to date. Nothing is deployed."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common import atomic
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.text import printable
from proxmox_swarm.project.catalog import files
from proxmox_swarm.project.catalog import upgrade as catalog
from proxmox_swarm.runner.run import Say


def upgrade(project: Path, names: Sequence[str], say: Say, *, dry_run: bool) -> None:
    """Show and apply the changes to the named copies, or to all. Raises CommandError."""
    copies = catalog.copies(project)
    if unknown := [name for name in names if name not in copies]:
        raise CommandError(
            f"stacks/{unknown[0]} is not a copy of a shipped stack. The copies are: {', '.join(copies) or 'none'}"
        )
    changes = list(
        {change.file: change for name in names or copies for change in catalog.changes(project, name)}.values()
    )
    for change in changes:
        say(printable(change.diff) if change.old else f"new file  stacks/{change.file}")
    if not changes:
        say("the project's copies of shipped stacks are up to date")
    if dry_run or not changes:
        return
    if conflicts := [change for change in changes if change.conflict]:
        for change in conflicts:
            own, merge = project / f"stacks/{change.file}", project / f"stacks/{change.file}.merge"
            if not merge.exists():  # The user may be working on it.
                _write(project, f"stacks/{change.file}.merge", change.new)
            elif merge.stat().st_mtime < own.stat().st_mtime:
                raise CommandError(f"stacks/{change.file}.merge lacks your latest edits. Delete it, and run this again")
        files.record(project, [change.file for change in conflicts], known=False)
        steps = "\n".join(f"  mv stacks/{change.file}.merge stacks/{change.file}" for change in conflicts)
        raise CommandError(
            "nothing was upgraded, because you have edited lines that this release changes too. Choose between the "
            f"marked lines in each .merge file, rename it, and run this command again:\n{steps}"
        )
    for change in changes:
        _write(project, f"stacks/{change.file}", change.new)
        files.record(project, [change.file])
        say(f"{'upgraded' if change.old else 'added':<10}stacks/{change.file}{', with your edits' * change.is_edited}")
    say("next: `proxmox-swarm plan` shows which services `up` restarts")


def _write(project: Path, name: str, text: str) -> None:
    path, owner = (project / name).resolve(), project.stat()
    new = [one for one in (path, *path.parents) if not one.exists()]
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        atomic.write(path, text.encode(errors="surrogateescape"), mode=0o644 if new else None)
    except OSError as error:
        raise CommandError(
            f"{name} cannot be written: {error.strerror}. Fix that, and run this command again"
        ) from None
    for one in new:  # The lab's commands run with sudo, and the user edits these files.
        with suppress(PermissionError):
            os.lchown(one, owner.st_uid, owner.st_gid)
