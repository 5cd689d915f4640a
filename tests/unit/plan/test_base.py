"""A plan omits changes that were already pending in the base commit."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.plan import base
from proxmox_swarm.plan.read import read
from proxmox_swarm.plan.render import as_json
from tests import golden
from tests.unit.plan.test_plan import RECORDED, STATE


def test_changes_of_the_base_commit_are_omitted_and_counted() -> None:
    plan, base_plan = (read("lab", RECORDED[name], STATE) for name in ("processors", "secret changed"))
    both = base.replace(plan, changes=(*plan.changes, *base_plan.changes))
    remaining = base.without_base_changes(both, json.loads(as_json(base_plan)), "main")
    assert remaining.changes == plan.changes
    [warning] = remaining.warnings
    golden.check(warning, f"{sum(len(change.names) for change in base_plan.changes)}")
    assert base.without_base_changes(plan, json.loads(as_json(base_plan)), "main") == plan


def test_a_grouped_change_omits_only_the_names_in_the_base_plan() -> None:
    plan = read("lab", RECORDED["processors"], STATE)
    change = max(plan.changes, key=lambda one: len(one.names))
    half = base.replace(plan, changes=(base.replace(change, names=change.names[:1]),))
    remaining = base.without_base_changes(base.replace(plan, changes=(change,)), json.loads(as_json(half)), "main")
    assert [one.names for one in remaining.changes] == [change.names[1:]]


def test_the_base_commit_is_checked_out_in_a_temporary_worktree(tmp_path: Path) -> None:
    def git(*args: str) -> None:
        author = ("-c", "user.name=a", "-c", "user.email=a@example.org")
        subprocess.run(["git", *author, *args], cwd=tmp_path, check=True, capture_output=True)

    project = tmp_path / "clusters" / "home"
    project.mkdir(parents=True)
    (project / "Pulumi.prod.yaml").write_text("old")
    git("init", "--initial-branch=main")
    git("add", ".")
    git("commit", "--message=first")
    (project / "Pulumi.prod.yaml").write_text("new")
    (project / ".venv").mkdir()
    with base._checkout(project, "main") as checkout:
        assert (checkout / "Pulumi.prod.yaml").read_text() == "old"
        assert (checkout / ".venv").resolve() == project / ".venv"
    assert not checkout.exists() and (project / "Pulumi.prod.yaml").read_text() == "new"
    listed = subprocess.run(
        ["git", "worktree", "list"], cwd=tmp_path, capture_output=True, text=True, check=True
    ).stdout
    assert len(listed.splitlines()) == 1
    with pytest.raises(CommandError, match="git worktree"), base._checkout(project, "nowhere"):
        pass
