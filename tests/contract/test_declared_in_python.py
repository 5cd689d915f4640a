"""The commands ask a real Pulumi program for its settings, for a user who has only run `pulumi login` and `stack init`."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.cli import stack_choice
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.declared import current_settings
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.settings.stackfile import ENCRYPTED

pytestmark = [pytest.mark.end_to_end, pytest.mark.slow]

PROGRAM = """
from pathlib import Path
import pulumi
from proxmox_swarm import settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"
pulumi.ComponentResource("my:own:Thing", "first")
count = pulumi.Config().get_int("nodes", 1)
nodes = {f"n{n}": {"address": f"n{n}.invalid", "user": "root", "hostKey": KEY, "role": "manager"} for n in range(count)}
raw = {"nodes": nodes, "secrets": {"token": "hunter2"}}
SwarmCluster("c", settings.load(raw, project=pulumi.get_project(), stack=pulumi.get_stack(), base=Path.cwd()))
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    toolchain.ensure(print)
    environment = {
        "PATH": f"{sys.prefix}/bin:/usr/bin:/bin",
        "HOME": str(tmp_path),
        "PULUMI_HOME": str(tmp_path / "pulumi"),
        "PULUMI_CONFIG_PASSPHRASE": "words",
        "PROXMOX_SWARM_LAB": str(tmp_path / "lab"),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
    }
    (folder := tmp_path / "project").mkdir()
    (folder / "__main__.py").write_text(PROGRAM)
    (folder / "Pulumi.yaml").write_text("name: Home.Lab_1\nruntime: python\n")
    monkeypatch.chdir(folder)
    monkeypatch.setattr(os, "environ", environment)
    open_stack("home", folder)  # puts Pulumi on the PATH
    return folder


def pulumi(*words: str) -> None:
    subprocess.run(["pulumi", *words, "--non-interactive"], env=os.environ, check=True, capture_output=True)


def test_the_program_is_asked_with_and_without_a_stack_and_changes_nothing(project: Path, tmp_path: Path) -> None:
    found = current_settings(open_stack("home", project))
    assert (found.project, list(found.nodes), found.typed_secret("token")) == ("Home.Lab_1", ["n0"], ENCRYPTED)
    assert not list(project.glob("Pulumi.*.yaml"))

    pulumi("login", f"file://{tmp_path}")
    pulumi("stack", "init", "home")
    assert stack_choice.choose() == "home"
    pulumi("config", "set", "nodes", "many")
    with pytest.raises(CommandError, match=r"(?s)program failed.*Home\.Lab_1:nodes"):
        current_settings(open_stack("home", project))
    pulumi("config", "set", "nodes", "1")
    stack = open_stack("home", project)
    assert list(current_settings(stack).nodes) == ["n0"]
    assert not stack.state().resources
