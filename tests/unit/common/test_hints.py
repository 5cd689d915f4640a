"""Hints name the command in the form that the user typed."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from proxmox_swarm.cli.options import ChangedStackOption
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, OperationError

ROOT = Path(__file__).parents[3]
INSTALLED = Path(sys.prefix, "bin", "proxmox-swarm")
LOCAL = ".venv/bin/proxmox-swarm"
RETRY = "Fix it, then run `up` again."


@pytest.fixture
def start(monkeypatch, tmp_path):
    monkeypatch.chdir(ROOT)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def start(*argv, **environment):
        for name in ("MAKELEVEL", "SUDO_COMMAND"):
            monkeypatch.delenv(name, raising=False)
        for name, value in environment.items():
            monkeypatch.setenv(name, value)
        monkeypatch.setattr("sys.argv", list(map(str, argv)))
        hints.record_invocation()

    return start


@pytest.mark.parametrize(
    ("argv", "environment", "up"),
    [
        ([INSTALLED, "status"], {"PATH": str(INSTALLED.parent)}, "proxmox-swarm up"),
        (["/opt/my tools/proxmox-swarm", "status"], {}, "'/opt/my tools/proxmox-swarm' up"),
        ([LOCAL, "status"], {}, f"{LOCAL} up"),
        ([LOCAL, "up"], {"SUDO_COMMAND": f"{LOCAL} up"}, f"sudo {LOCAL} up"),
        ([LOCAL, "up"], {"SUDO_COMMAND": "/bin/bash"}, f"{LOCAL} up"),
        ([LOCAL, "up", "--in-lab"], {}, "make up"),
        ([LOCAL, "preview"], {"MAKELEVEL": "1"}, "make up"),
    ],
)
def test_the_up_hint_matches_how_the_program_was_started(start, argv, environment, up):
    start(*argv, **environment)
    assert hints.up("lab") == hints.for_lab("up") == up


def test_the_makefile_of_a_project_is_not_suggested(start, monkeypatch, tmp_path):
    (tmp_path / "Makefile").touch()
    monkeypatch.chdir(tmp_path)
    assert hints.for_lab("down") == "proxmox-swarm down"
    start(LOCAL, "up", MAKELEVEL="1")
    assert hints.up("lab") == f"{LOCAL} up"


def test_the_destroy_that_down_starts_suggests_down_as_it_was_typed(start):
    start(LOCAL, "down", MAKELEVEL="1")
    start(INSTALLED, "destroy", "--for-down")
    assert hints.for_lab("down") == "make down"


def test_commands_in_an_error_are_rewritten_once(start):
    start(LOCAL, "status", SUDO_COMMAND=f"{LOCAL} status")
    error = CommandError("`proxmox-swarm unlock`, `lab down`, `lab`, `proxmox-swarm-enroll --code`")
    expected = f"`sudo {LOCAL} unlock`, `.venv/bin/lab down`, `lab`, `proxmox-swarm-enroll --code`"
    assert str(error) == str(CommandError(str(error))) == expected


def test_a_failed_run_suggests_its_own_command(start):
    start(LOCAL, "destroy")
    with pytest.raises(OperationError) as failed, showing("destroy", "", lambda: hints.command("prod", "destroy")):
        raise OperationError("remove", hint=RETRY)
    assert f"`{LOCAL} destroy --stack prod`" in str(failed.value)
    assert str(CommandError(RETRY)) == RETRY, "the run has ended"


SCRIPT = f"from proxmox_swarm.common.errors import CommandError; print(CommandError({RETRY!r}))"


def test_a_provider_suggests_the_command_that_started_pulumi(start):
    start(LOCAL, "stacks", "up")
    with hints.retried_with(hints.command("prod", "stacks", "up")):
        output = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True)
    assert f"`{LOCAL} stacks up --stack prod`" in output


@pytest.mark.parametrize(
    ("arguments", "retry"),
    [
        (["up", "--config", "key=secret"], "pulumi up"),
        (["destroy", "-s", "prod", "--yes"], "pulumi destroy --stack prod"),
        (["refresh", "--stack=prod"], "pulumi refresh --stack prod"),
        (["preview"], "up"),
    ],
)
def test_a_provider_under_plain_pulumi_suggests_pulumi(tmp_path, arguments, retry):
    # A shell that is named pulumi runs the script of its first argument's name, which starts the "provider".
    (tmp_path / arguments[0]).write_text(f"{shlex.join([sys.executable, '-c', SCRIPT])}\ntrue\n")
    output = subprocess.check_output(["pulumi", *arguments], executable="/bin/sh", cwd=tmp_path, text=True)
    assert f"`{retry}`" in output


def test_a_suggested_command_runs(tmp_path):
    (tmp_path / ".venv").symlink_to(sys.prefix)
    options = {"cwd": tmp_path, "env": {**os.environ, "PATH": "/usr/bin:/bin"}, "capture_output": True, "text": True}
    suggested = subprocess.run([LOCAL, "exec", "--stack", "prod"], check=False, **options).stderr.split("`")[1]
    assert suggested.startswith(f"{LOCAL} exec ")
    subprocess.run([shlex.split(suggested)[0], "--help"], check=True, **options)


@pytest.mark.parametrize(
    ("stack", "written", "shown"),
    [
        ("home", "unlock --key-from-stdin", "unlock --key-from-stdin --stack home"),
        ("home", "start app-1", "start app-1 --stack home"),
        ("home", "up --stack other", "up --stack other"),
        ("home", "docs nodes", "docs nodes"),
        ("lab", "unlock", "unlock"),
        ("lab", "setup", "setup"),
    ],
)
def test_a_command_in_an_error_names_the_current_stack(start, stack, written, shown):
    start(LOCAL, "status")
    hints.record_stack(stack)
    error = CommandError(f"`proxmox-swarm {written}`")
    assert str(error) == str(CommandError(str(error))) == f"`{LOCAL} {shown}`"


def test_the_stack_option_is_recorded_for_hints(start):
    app = typer.Typer()

    @app.command()
    def fail(stack: ChangedStackOption = ""):
        print(CommandError("`proxmox-swarm unlock`"))

    start(LOCAL, "up")
    assert CliRunner().invoke(app, ["-s", "home"]).stdout == f"`{LOCAL} unlock --stack home`\n"


@pytest.mark.parametrize("arguments", [["preview", "-s", "home"], ["up", "--stack=organization/swarm/home"], ["up"]])
def test_a_provider_under_plain_pulumi_names_the_stack(tmp_path, arguments):
    script = SCRIPT.replace(RETRY, "`proxmox-swarm unlock`")
    (tmp_path / arguments[0]).write_text(f"{shlex.join([sys.executable, '-c', script])}\ntrue\n")
    environment = {**os.environ, "PULUMI_STACK": "other" if arguments[1:] else "home"}
    output = subprocess.check_output(["pulumi", *arguments], executable="/bin/sh", cwd=tmp_path, env=environment)
    assert output == b"`proxmox-swarm unlock --stack home`\n"


def test_no_message_has_a_placeholder_for_the_stack():
    files = [file for folder in ("src", "providers", "components") for file in (ROOT / folder).rglob("*.py")]
    assert [file.name for file in files if re.search(r"`proxmox-swarm [^`]*--stack NAME", file.read_text())] == []
