"""`plan` and `preview` without the state, on a settings file that Pulumi has added a salt and secrets to."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.plan.render import NO_STATE
from proxmox_swarm.project import new_project

pytestmark = pytest.mark.end_to_end

ROOT = Path(__file__).parents[2]
COMMAND = str(Path(sys.prefix) / "bin" / "proxmox-swarm")


def run(project: Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {
        "PATH": "/usr/bin:/bin",
        "HOME": str(project.parent),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
        **variables,
    }
    return subprocess.run(words, cwd=project, env=environment, capture_output=True, text=True, timeout=300, check=False)


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("colleague") / "project"
    new_project.write(folder)
    shutil.copy(ROOT / "Pulumi.prod.yaml", folder)
    shutil.copytree(ROOT / "stacks", folder / "stacks", dirs_exist_ok=True)
    operator = tmp_path_factory.mktemp("operator")
    variables = {
        **toolchain.ensure(print).env(),
        "PULUMI_HOME": str(operator / "home"),
        "PULUMI_BACKEND_URL": operator.as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": "only the operator has it",
    }
    for words in ("stack init prod", "config set --secret --path swarm:secrets.token hunter2"):
        done = run(folder, "pulumi", *words.split(), **variables)
        assert done.returncode == 0, done.stderr
    text = (folder / "Pulumi.prod.yaml").read_text()
    assert "encryptionsalt:" in text and "secure:" in text
    return folder


def test_plan_needs_no_passphrase_and_reports_the_missing_state(project: Path) -> None:
    before = (project / "Pulumi.prod.yaml").read_text()
    # As in the job of a fork's pull request, where each secret is empty.
    empty = {"PULUMI_BACKEND_URL": "", "PULUMI_CONFIG_PASSPHRASE": ""}
    done = run(project, COMMAND, "plan", "--stack", "prod", "--format", "json", **empty)
    assert done.returncode == 0, done.stdout + done.stderr
    plan = json.loads(done.stdout)
    assert plan["without_state"] and NO_STATE in done.stdout.splitlines()[1]
    assert {change["impact"] for change in plan["changes"]} == {"new"}
    assert (project / "Pulumi.prod.yaml").read_text() == before


def test_preview_reports_the_missing_state_in_its_first_line(project: Path) -> None:
    done = run(project, COMMAND, "preview", "--stack", "prod")
    assert done.returncode == 0, done.stdout + done.stderr
    assert NO_STATE in done.stdout.splitlines()[0] and "VmLegacy" in done.stdout


@pytest.mark.parametrize("command", ["plan", "preview"])
def test_a_named_backend_without_the_stack_is_an_error(project: Path, tmp_path: Path, command: str) -> None:
    done = run(project, COMMAND, command, "--stack", "prod", PULUMI_BACKEND_URL=tmp_path.as_uri())
    assert (done.returncode, done.stdout) == (1, "")
    assert str(tmp_path) in done.stderr and "stack init" in done.stderr
