"""Leave out the changes that the base commit would also make."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.plan.model import Plan
from proxmox_swarm.runner import sessions
from proxmox_swarm.runner.state import Json

#: What a project has beside what git knows of it.
BESIDES = (".venv", ".lab")


def without_known(plan: Plan, base: Json, ref: str) -> Plan:
    """The plan without the changes in ``base``, a plan in the format of :func:`render.as_json`."""
    known = {(_change_key(change), name) for change in base["changes"] for name in change["names"] or [""]}
    left, gone = [], 0
    for change in plan.changes:
        what = _change_key({**asdict(change), "impact": change.impact.name.lower()})
        names = tuple(name for name in change.names or ("",) if (what, name) not in known)
        gone += len(change.names or ("",)) - len(names)
        if names:
            left.append(replace(change, names=names if change.names else ()))
    told = (
        (f"{gone} of the changes are left out: with the settings of {ref}, `up` would make them, too",) if gone else ()
    )
    return replace(plan, changes=tuple(left), warnings=(*plan.warnings, *told))


def _change_key(change: Json) -> str:
    """A change without its subjects, for comparison."""
    fields = [[field["path"], field["old"], field["new"]] for field in change["fields"]]
    return json.dumps([change["impact"], change["kind"], change["words"], fields])


def plan_of(project: Path, ref: str, stack: str, exclude: Sequence[str]) -> Json:
    """The plan of the project at another commit. Raises CommandError."""
    with _checkout(project, ref) as there:
        options = [word for node in exclude for word in ("--exclude", node)]
        words = [sys.executable, "-m", "proxmox_swarm.cli.main", "plan", "--stack", stack, "--format", "json", *options]
        done = sessions.run(words, there, os.environ, **sessions.CAPTURED)
    try:
        found: Json = json.loads(done.stdout)
    except ValueError:
        raise CommandError(f"the settings of {ref} have no plan to compare with", done.stdout + done.stderr) from None
    return found


@contextmanager
def _checkout(project: Path, ref: str) -> Iterator[Path]:
    """A temporary checkout of the project at another commit."""
    top = Path(_git(project, "rev-parse", "--show-toplevel"))
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "copy"
        _git(project, "worktree", "add", "--detach", str(copy), ref)
        try:
            there = copy / project.resolve().relative_to(top.resolve())
            for name in BESIDES:
                if (project / name).exists() and not (there / name).exists():
                    (there / name).symlink_to((project / name).resolve())
            yield there
        finally:
            _git(project, "worktree", "remove", "--force", str(copy))


def _git(project: Path, *words: str) -> str:
    done = subprocess.run(["git", *words], cwd=project, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandError(f"`git {' '.join(words[:2])}` failed in {project}", done.stderr)
    return done.stdout.strip()
