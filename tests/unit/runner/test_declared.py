"""Where the commands take a cluster's settings from."""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations import import_swarm, secrets
from proxmox_swarm.operations.recovery import restore
from proxmox_swarm.operations.stacks import add, deploy
from proxmox_swarm.runner import declared
from proxmox_swarm.runner.environment import save_variables, stored_variables
from proxmox_swarm.runner.settings_source import is_in_program
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings.record import Record
from proxmox_swarm.setup import enrolled_hosts, host_stack, wizard
from proxmox_swarm.state import Kind
from tests.unit.components.test_settings_record import NODES
from tests.unit.state.records import record, state_of

SHIPPED = "from proxmox_swarm.components.program import main, stop_on_interrupt"
TYPED = "import proxmox_swarm as s\ns.SwarmCluster('c', s.SwarmClusterArgs())  # not s.read_settings()"
PASSED_ON = (
    "from proxmox_swarm.components.swarm_cluster import SwarmCluster\n"
    "from proxmox_swarm.components import stack_config\nSwarmCluster('c', stack_config.read_settings())"
)
OURS, OWN = {"Home.Lab:nodes": NODES}, {"nodes": {"web": 3}, "secrets": ["a"]}


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(tmp_path / "lab"))
    Path("Pulumi.yaml").write_text("name: Home.Lab\nruntime: python\n")
    return tmp_path


def write(program, config, module=None):
    for name, text in {"__main__.py": program, "infra/cluster.py": module}.items():
        if text is not None:
            Path(name).parent.mkdir(exist_ok=True)
            Path(name).write_text(text)
    if config is not None:
        Path("Pulumi.prod.yaml").write_text(json.dumps({"config": config}))


@pytest.mark.parametrize(
    ("program", "module", "config", "recorded_from_file", "expected"),
    [
        (SHIPPED, None, OURS, None, False),
        (SHIPPED, None, None, False, False),
        (PASSED_ON, None, OURS, False, False),
        (PASSED_ON, None, None, None, False),
        ("import infra", SHIPPED, OWN, None, False),
        (TYPED, None, None, None, True),
        (TYPED, None, OWN, None, True),
        (TYPED, None, OURS, True, True),
        ("import infra", TYPED, OWN, None, True),
        (f"{SHIPPED}\n{TYPED}", None, OURS, None, False),
        (f"{SHIPPED}\n{TYPED}", None, {}, None, True),
        ("import library", None, OURS, True, False),
        ("import library", None, OURS, False, True),
        ("import library", None, {}, True, True),
        (None, None, OWN, False, True),
        (None, None, None, None, False),
    ],
)
def test_the_program_decides_and_then_the_state(project, program, module, config, recorded_from_file, expected):
    write(program, config, module)
    last = None if recorded_from_file is None else Record({}, recorded_from_file)
    assert is_in_program(project, "prod", lambda: last) == expected


def test_the_prefix_of_the_keys_is_the_name_of_the_project(project):
    write(SHIPPED, OURS)
    assert read_settings(project, "prod").marker == "home.lab-prod"
    write(SHIPPED, {"swarm:nodes": NODES})
    with pytest.raises(CommandError, match=r"Did you mean Home\.Lab:nodes"):
        read_settings(project, "prod")


def test_the_settings_of_the_last_up_come_from_the_state(project):
    write(TYPED, OWN)
    state = state_of(record(Kind.SWARM_CLUSTER, "c", {"settings": Record({"nodes": NODES}, from_file=True).text()}))
    found = declared.last_settings(project, "prod", state)
    assert (list(found.nodes), found.project) == (["a"], "Home.Lab") and "yaml" not in found.source


@pytest.mark.parametrize(
    "edit",
    [
        lambda: secrets.set_secret("prod", "token", b"x", print),
        lambda: add.add("prod", Path.cwd(), ["traefik"], None, print),
        lambda: deploy.deploy("prod", "web", {"A": "b"}, print, None, dry_run=False),
        lambda: host_stack.add_hosts("prod", [], None, print),
        lambda: enrolled_hosts.adopt_hosts("prod", enrolled_hosts.Choice(), None, print),
        lambda: import_swarm.import_swarm("prod", Path.cwd(), "a.invalid", print),
        lambda: wizard.set_up("prod", None, print_only=False),
    ],
)
@pytest.mark.parametrize("config", [None, OURS])
def test_no_command_writes_settings_that_nothing_reads(project, edit, config):
    write(TYPED, config)
    before = {file: file.read_bytes() for file in project.rglob("*") if file.is_file()}
    with pytest.raises(CommandError, match="declared in Python"):
        edit()
    assert {file: file.read_bytes() for file in project.rglob("*") if file.is_file()} == before


def test_a_script_does_not_start_the_lab_in_a_project_without_one(monkeypatch):
    monkeypatch.setenv("PULUMI_STACK", "organization/Home.Lab/home")
    assert stack_choice.choose() == "home"
    with pytest.raises(stack_choice.StackNotChosen, match="--stack home"):
        stack_choice.choose(changes=True, starts_lab=True)


def test_the_advice_after_a_rename_moves_the_environment_file():
    save_variables("prod", {"A": "b"})
    Path("Pulumi.qa.yaml").touch()
    subprocess.run(["sh", "-c", hints.after_rename("qa").split("`")[1]], env=os.environ, check=True)
    assert stored_variables("qa") == {"A": "b"} and hints.after_rename("qa") == ""


@pytest.mark.parametrize("swarm", ["same", "other"])
def test_a_backup_from_before_a_rename_is_accepted_only_for_the_same_swarm(monkeypatch, swarm):
    monkeypatch.setattr(restore, "read_manifest", lambda _: (SimpleNamespace(stack="prod", cluster_id="same"), True))
    monkeypatch.setattr(restore, "read_state", lambda *_: state_of(record(Kind.CLUSTER, "c", {"cluster_id": swarm})))
    with nullcontext() if swarm == "same" else pytest.raises(CommandError, match="--stack prod"):
        restore.check_stack(Path("file"), "qa")
