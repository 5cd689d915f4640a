"""After `eval "$(proxmox-swarm env)"`, plain `pulumi` works in a real shell. The program is a small one without nodes."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project import new_project
from proxmox_swarm.runner import backend
from proxmox_swarm.runner.environment import open_stack, save_variables
from proxmox_swarm.toolchain import versions

pytestmark = pytest.mark.end_to_end

#: The resource's read creates the file `refreshed`, which shows that a refresh ran.
PROVIDER = """
import pathlib
from pulumi.dynamic import *

class Provider(ResourceProvider):
    def create(self, props):
        return CreateResult("id", props)

    def read(self, id, props):
        pathlib.Path("refreshed").touch()
        return ReadResult(id, props)
"""
PROGRAM = """
import os, pathlib, pulumi
from pulumi.dynamic import Resource
from provider import Provider

class Thing(Resource):
    pass

Thing(Provider(), "thing", {})
pulumi.export("stack", pulumi.get_stack())
"""
INTERRUPTED = """
import asyncio, os

async def main():
    os.kill(os.getpid(), 2)
    await asyncio.sleep(60)

"""
TOKEN = "swarm@pve!pulumi=a b$(touch ran)`touch ran`;\"'\n*"
PROD, STAGING = (f'eval "$(proxmox-swarm env --stack {stack})"' for stack in ("prod", "staging"))


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Two stacks as `setup` leaves them, each with its own token, and a Pulumi on PATH that is too old."""
    toolchain.ensure(print)
    old = tmp_path / "old"
    old.mkdir()
    (old / "pulumi").write_text("#!/bin/sh\necho v3.125.0\n")
    (old / "pulumi").chmod(0o755)
    environment = {
        "PATH": f"{old}:{sys.prefix}/bin:/usr/bin:/bin",
        "HOME": str(tmp_path),
        "PULUMI_HOME": str(tmp_path / "pulumi"),
        "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
    }
    folder = tmp_path / "project"
    new_project.write(folder)
    (folder / "__main__.py").write_text(PROGRAM)
    (folder / "provider.py").write_text(PROVIDER)
    (folder / "Pulumi.yaml").write_text("name: swarm\nruntime: {name: python, options: {virtualenv: .venv}}\n")
    monkeypatch.chdir(folder)
    for stack, token in (("prod", TOKEN), ("staging", "other")):
        monkeypatch.setattr(os, "environ", {**environment, "PROXMOX_VE_API_TOKEN": token})
        (folder / f"Pulumi.{stack}.yaml").write_text("# ours\nconfig:\n  swarm:a: b\n")
        save_variables(stack, {"PROXMOX_VE_API_TOKEN": token})
        backend.make_backend(stack)
        backend.create_stack(stack, print)
    monkeypatch.setattr(os, "environ", environment)
    return folder


def sh(*lines: str, shell: str = "bash") -> str:
    done = subprocess.run(
        [shell, "-euc", "\n".join(lines)], env=os.environ, capture_output=True, text=True, timeout=300, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_preview_up_output_and_destroy(project: Path) -> None:
    shutil.rmtree(project / ".venv")  # as in a colleague's clone
    first = sh(PROD, "pulumi preview >&2", "pulumi up --yes --skip-preview >&2", "pulumi stack output stack")
    assert first == "prod\n" and "# ours" in (project / "Pulumi.prod.yaml").read_text()
    sh(PROD, "pulumi preview --refresh=false", "test ! -e refreshed", "pulumi preview", "test -e refreshed")
    assert "2 deleted" in sh(PROD, "pulumi destroy --yes --skip-preview")


def test_env_quotes_values_and_puts_the_supported_cli_first_on_path(project: Path) -> None:
    output = sh(PROD, "pulumi version", 'printf %s "$PROXMOX_VE_API_TOKEN"', shell="sh")
    version, token = output.split("\n", 1)
    assert versions.parse(version) >= versions.parse(versions.pinned().pulumi)
    assert token == TOKEN and not (project / "ran").exists()


def test_one_stack_does_not_leak_into_another(project: Path) -> None:
    show = "printenv PROXMOX_VE_API_TOKEN PULUMI_STACK"
    assert sh(PROD, STAGING, show) == "other\nstaging\n"
    assert sh(PROD, f"proxmox-swarm exec --stack staging -- {show}") == "other\nstaging\n"
    assert "PULUMI_OPTION_REFRESH" not in sh(PROD, "proxmox-swarm exec --stack prod -- env")
    assert sh(PROD, "PROXMOX_VE_API_TOKEN=mine", STAGING, show) == "mine\nstaging\n"


def test_a_failure_fails_the_eval_and_leaves_no_stack_selected(project: Path) -> None:
    mistyped = 'eval "$(proxmox-swarm env --stack stagin)" || echo failed'
    assert sh(PROD, mistyped, 'echo "${PULUMI_STACK-}${PULUMI_BACKEND_URL-}"') == "failed\n\n"
    save_variables("prod", {"A;touch${IFS}ran": "1"})
    assert sh(f"{PROD} || echo failed") == "failed\n" and not (project / "ran").exists()


def test_no_credentials_are_printed_to_a_terminal(project: Path) -> None:
    reader, terminal = pty.openpty()
    words = ["proxmox-swarm", "env", "--stack", "prod"]
    status = subprocess.run(words, env=os.environ, stdout=terminal, stderr=terminal, check=False).returncode
    shown = os.read(reader, 65536).decode()
    os.close(terminal)
    os.close(reader)
    assert status == 1 and PROD in shown and "swarm@pve" not in shown


def test_commands_that_edit_the_state_do_not_use_an_older_cli(project: Path) -> None:
    output = subprocess.check_output(["pulumi", "version"], env=open_stack("prod", project).environment, text=True)
    assert versions.parse(output) >= versions.parse(versions.pinned().pulumi)


def test_no_empty_stack_is_created_for_settings_that_have_a_state_elsewhere(project: Path) -> None:
    (project / "Pulumi.shared.yaml").write_text((project / "Pulumi.prod.yaml").read_text())
    os.environ["PROXMOX_VE_API_TOKEN"] = "a"
    backend.make_backend("shared")
    with pytest.raises(CommandError, match="PULUMI_BACKEND_URL"):
        backend.create_stack("shared", print)
    assert not open_stack("shared", project).exists()


def test_an_interrupted_program_fails_without_a_traceback(project: Path) -> None:
    """The official language host sends SIGINT at Ctrl-C. After status 0, Pulumi would delete what was not declared yet."""
    text = (new_project.FILES / "__main__.py").read_text().replace("pulumi.run(", f"{INTERRUPTED}pulumi.run(")
    (project / "__main__.py").write_text(text)
    output = sh(PROD, "pulumi preview 2>&1 || echo failed")
    assert output.endswith("failed\n") and "KeyboardInterrupt" not in output
