"""A provider's temporary files are removed after `up` is killed."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm.runner import run
from tests.unit.runner.fake_pulumi import FakePulumi

UP = """
import os
from pathlib import Path
from proxmox_swarm.runner.operations import apply, up
with up.lock_stack(up.Stack("prod", Path.cwd(), os.environ), print) as run:
    apply._pulumi_up(run, apply.Progress(up.current_settings(run.stack), print), up.Exclusions(), [])
"""


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    fake = FakePulumi(tmp_path)
    fake.state = {"resources": []}
    return fake


def killed_up(pulumi: FakePulumi, victims: str) -> Path:
    """The user's folder for temporary files, after an `up` in which a key was written to one."""
    temporary = pulumi.project.with_name("tmp")
    temporary.mkdir()
    (pulumi.bin / "pulumi").write_text(f'#!/bin/sh\necho key > "$(mktemp)" && touch written && kill -9 {victims}\n')
    environment = {**pulumi.environment, "TMPDIR": str(temporary)}
    subprocess.run([sys.executable, "-c", UP], cwd=pulumi.project, env=environment, check=False, timeout=60)
    assert (pulumi.project / "written").exists()
    return temporary


def test_a_killed_pulumi_leaves_no_temporary_files(pulumi: FakePulumi) -> None:
    assert list(killed_up(pulumi, "$$").iterdir()) == []


def test_the_next_run_removes_the_temporary_files_of_a_killed_command(pulumi: FakePulumi) -> None:
    temporary = killed_up(pulumi, "$PPID $$")
    assert [left.stat().st_mode & 0o777 for left in temporary.iterdir()] == [0o700]
    with run.lock_stack(pulumi.stack, print):
        assert list(temporary.iterdir()) == []


@pytest.mark.parametrize("taken", [False, True])
def test_cleanup_ignores_a_folder_that_is_missing_or_replaced_by_a_link(pulumi: FakePulumi, taken: bool) -> None:
    [left] = killed_up(pulumi, "$PPID $$").iterdir()
    shutil.rmtree(left)
    if taken:
        left.symlink_to(pulumi.project)
    with run.lock_stack(pulumi.stack, print):
        assert (pulumi.project / "Pulumi.yaml").exists()
