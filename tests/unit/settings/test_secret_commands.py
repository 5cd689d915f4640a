from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from proxmox_swarm.common import processes
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.settings import secret_commands
from proxmox_swarm.settings.parse import parse
from proxmox_swarm.settings.secret_commands import FromCommand
from proxmox_swarm.settings.stackfile import ENCRYPTED


def run(folder: Path, *argv: str, timeout: float = 30, **variables: str) -> bytes:
    return secret_commands.run("token", FromCommand(argv, timeout), folder, {"PATH": os.defpath, **variables})


def test_a_secret_command_runs_in_the_project_folder_without_a_shell(tmp_path):
    (tmp_path / "get").write_text('#!/bin/sh\necho "$1 $(cat file)"\n')
    (tmp_path / "get").chmod(0o755)
    (tmp_path / "file").write_text("pw")
    assert run(tmp_path, "./get", "$PATH; *") == b"$PATH; * pw"


def test_a_secret_command_gets_user_variables_but_no_stack_credentials(tmp_path):
    credentials = ("PULUMI_CONFIG", "PULUMI_CONFIG_PASSPHRASE", "PROXMOX_VE_API_TOKEN", secret_commands.VALUES_VARIABLE)
    printed = run(tmp_path, "env", VAULT_ADDR="here", **dict.fromkeys(credentials, "hunter2"))
    assert b"VAULT_ADDR=here" in printed and b"hunter2" not in printed


@pytest.mark.parametrize(
    ("script", "named"),
    [("cat file; cat file >&2; exit 3", "status 3"), ("cat file >&2; echo", "./get"), ("exec yes hunter2", "500 KiB")],
)
def test_a_failure_shows_none_of_the_output(tmp_path, capfd, script, named):
    (tmp_path / "file").write_text("hunter2")
    (tmp_path / "get").write_text(script)
    with pytest.raises(CommandError) as failed:
        run(tmp_path, "sh", "./get")
    assert all(word in str(failed.value) for word in ("token", named, secret_commands.KEEP_VARIABLE))
    assert "hunter2" not in str(failed.value) + "".join(capfd.readouterr())


def test_a_missing_program_is_named(tmp_path):
    with pytest.raises(CommandError, match="no-such-program"):
        run(tmp_path, "no-such-program")


def test_a_timeout_kills_child_processes_too(tmp_path):
    with pytest.raises(CommandError, match=r"secrets\.token\.timeout"):
        run(tmp_path, "sh", "-c", "sleep 60 & echo $! > pid; wait", timeout=0.5)
    child = int((tmp_path / "pid").read_text())
    assert any(processes.name(child) is None for _ in range(100_000))


def test_an_agent_that_keeps_the_pipe_open_is_not_waited_for(tmp_path):
    agent = int(run(tmp_path, "sh", "-c", "sleep 60 & echo $!"))
    assert processes.name(agent) is not None
    os.kill(agent, signal.SIGKILL)


def test_a_value_too_large_for_an_environment_variable_is_not_encoded():
    variables = secret_commands.encode_values({"large": b"x" * 200_000, "small": b"\0\xff"})
    assert secret_commands.decode_values(variables) == {"small": b"\0\xff"}


def problems(source: object) -> list[tuple]:
    return [p.path for p in parse({"secrets": {"token": source}}).problems if p.path[0] == "secrets"]


def test_reading_the_settings_runs_nothing(tmp_path):
    argv = ["touch", str(tmp_path / "ran")]
    draft = parse({"secrets": {"token": {"command": argv, "timeout": "5m"}}})
    assert draft.secrets == {"token": FromCommand(tuple(argv), 300)}
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("source", "subpath"),
    [
        ({}, ()),
        ({"command": ["a"], "generate": 1}, ()),
        ({"generate": 1, "timeout": "1m"}, ()),
        ({"command": "sops -d file"}, ("command",)),
        ({"command": []}, ("command",)),
        ({"command": ["a", "\0"]}, ("command", 1)),
        ({"command": ["a", ENCRYPTED]}, ("command", 1)),
    ],
)
def test_an_invalid_secret_command_is_refused(source, subpath):
    assert problems(source) == [("secrets", "token", *subpath)]
