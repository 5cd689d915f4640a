"""Omit the changes from a plan that `up` would also make at the base commit."""

from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.plan import git
from proxmox_swarm.plan.model import Plan
from proxmox_swarm.runner import sessions
from proxmox_swarm.state.resource import Json

#: Folders of a project that git does not track. A temporary checkout links to them.
UNTRACKED_FOLDERS = (".venv", ".lab")


def without_base_changes(plan: Plan, base: Json, ref: str) -> Plan:
    """Return the plan without the changes in ``base``, which is a plan in the format of :func:`render.as_json`."""
    known = {(_change_key(change), name) for change in base["changes"] for name in change["names"] or [""]}
    remaining, omitted = [], 0
    for change in plan.changes:
        key = _change_key({**asdict(change), "impact": change.impact.name.lower()})
        names = tuple(name for name in change.names or ("",) if (key, name) not in known)
        omitted += len(change.names or ("",)) - len(names)
        if names:
            remaining.append(replace(change, names=names if change.names else ()))
    warning = (
        f"{counted(omitted, 'change')} {form(omitted, 'is', 'are')} not shown, because `up` would also make "
        f"{form(omitted, 'it', 'them')} with the settings of {ref}"
    )
    return replace(plan, changes=tuple(remaining), warnings=(*plan.warnings, *([warning] if omitted else [])))


def _change_key(change: Json) -> str:
    """Return a key that identifies a change regardless of the names that it applies to."""
    fields = [[field["path"], field["old"], field["new"]] for field in change["fields"]]
    return json.dumps([change["impact"], change["kind"], change["words"], fields])


def plan_of(project: Path, ref: str, stack: str, exclude: Sequence[str]) -> Json:
    """Return the project's plan at commit ``ref``, as JSON data. Raises CommandError."""
    with _checkout(project, ref) as checkout:
        options = [word for node in exclude for word in ("--exclude", node)]
        arguments = [
            sys.executable,
            "-m",
            "proxmox_swarm.cli.main",
            "plan",
            "--stack",
            stack,
            "--format",
            "json",
            *options,
        ]
        done = sessions.run(arguments, checkout, os.environ, **sessions.CAPTURED)
    try:
        found: Json = json.loads(done.stdout)
    except ValueError:
        raise CommandError(f"planning the base commit {ref} failed", done.stdout + done.stderr) from None
    return found


@contextmanager
def _checkout(project: Path, ref: str) -> Iterator[Path]:
    """Yield the project's folder in a temporary checkout of commit ``ref``."""
    top = Path(git.run(project, "rev-parse", "--show-toplevel"))
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "copy"
        git.run(project, "worktree", "add", "--detach", str(copy), ref)
        try:
            checkout = copy / project.resolve().relative_to(top.resolve())
            for name in UNTRACKED_FOLDERS:
                if (project / name).exists() and not (checkout / name).exists():
                    (checkout / name).symlink_to((project / name).resolve())
            yield checkout
        finally:
            git.run(project, "worktree", "remove", "--force", str(copy))
