"""The generated timers are valid for their scheduler, escape paths, and contain no secret."""

from __future__ import annotations

import json
import os
import plistlib
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery import timer, timer_files
from proxmox_swarm.operations.recovery.timer import Scheduler
from proxmox_swarm.runner.environment import save_variables
from tests.unit.operations.recovery.backup_project import declare

SPECIAL = """a b'c"d\\e\\\\f%h\\%$HOME${X};ü#\\"""
JOB = timer_files.Job(
    "job", "100%h", Path("/srv") / SPECIAL, ["/bin/echo", SPECIAL, ";", ""], {"X": SPECIAL}, "daily", 3, 5
)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
@pytest.mark.parametrize(
    ("schedule", "calendar"),
    [("hourly", "*-*-* *:05:00"), ("daily", "*-*-* 03:05:00"), ("weekly", "Sun *-*-* 03:05:00")],
)
def test_systemd_parses_the_schedule_and_the_escaped_values(tmp_path: Path, schedule: str, calendar: str) -> None:
    for name, text in timer_files.systemd_units(replace(JOB, schedule=schedule), "root").items():
        (tmp_path / name).write_text(text)
    command = ["systemd-analyze", "verify", "--man=no", *map(str, sorted(tmp_path.iterdir()))]
    environment = {**os.environ, "SYSTEMD_LOG_LEVEL": "debug", "SYSTEMD_UNIT_PATH": str(tmp_path)}
    (tmp_path / "sysinit.target").write_text("[Unit]\n")
    done = subprocess.run(command, capture_output=True, text=True, env=environment, check=False)
    assert done.returncode == 0, done.stderr
    assert not re.search(r"job\.(service|timer):\d+:", done.stderr)
    read = [line.strip() for line in done.stdout.splitlines()]
    for line in (
        f"WorkingDirectory: /srv/{SPECIAL}",
        f"Environment: X={SPECIAL}",
        "Description: 100%h",
        "Persistent: yes",
    ):
        assert line in read
    assert f"OnCalendar: {calendar}" in read
    # systemd prints the words quoted for a shell, and halves $$ when it starts the command.
    [words] = [line.removeprefix("Command Line: ") for line in read if line.startswith("Command Line: ")]
    shown = subprocess.run(["sh", "-c", f"printf '%s\\n' {words}"], capture_output=True, text=True, check=True)
    assert shown.stdout.splitlines()[1:] == [word.replace("$", "$$") for word in JOB.command]


@pytest.mark.parametrize("unescape", [r"\\(%)", r"\\([%\\])"], ids=["cronie", "debian"])
def test_a_cron_line_preserves_special_characters(tmp_path: Path, unescape: str) -> None:
    (tmp_path / SPECIAL).mkdir()
    script = "import json, os, sys; json.dump([os.getcwd(), os.environ['X'], *sys.argv[1:]], sys.stderr)"
    job = replace(
        JOB, folder=tmp_path / SPECIAL, command=[sys.executable, "-Sc", script, SPECIAL, ""], schedule="weekly"
    )
    *when, command = timer_files.cron_line(job).split(" ", 5)
    assert when == ["5", "3", "*", "*", "0"]
    assert "%" not in re.sub(r"\\.", "", command)  # crontab(5): a bare % ends the command
    done = subprocess.run(["sh", "-c", re.sub(unescape, r"\1", command)], capture_output=True, text=True, check=True)
    assert json.loads(done.stderr) == [str(tmp_path / SPECIAL), SPECIAL, SPECIAL, ""]


def test_a_launchd_agent_preserves_special_characters() -> None:
    agent = plistlib.loads(
        timer_files.launchd_agent(replace(JOB, command=["<a>&"]), Path("/log"))["job.plist"].encode()
    )
    assert (agent["ProgramArguments"], agent["WorkingDirectory"]) == (["<a>&"], f"/srv/{SPECIAL}")
    assert agent["StartCalendarInterval"] == {"Hour": 3, "Minute": 5}


def test_a_line_break_is_refused() -> None:
    with pytest.raises(CommandError):
        replace(JOB, folder=Path("/srv/a\nExecStart=/bin/false"))


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project with a schedule, and a systemctl that only records its arguments."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "systemctl").write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/calls\n')
    (tmp_path / "systemctl").chmod(0o755)
    return declare(tmp_path / "project", {"folder": "../nas", "at": "22:15"})


def test_the_timer_is_installed_without_a_secret_and_removed(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    save_variables("prod", {"PULUMI_CONFIG_PASSPHRASE": "hunter2"})
    for name in ("PULUMI_CONFIG_PASSPHRASE", "PROXMOX_SWARM_NOTIFY", "PROXMOX_VE_API_TOKEN"):
        monkeypatch.setenv(name, "hunter2")
    warnings: list[str] = []
    timer.install_timer("prod", project, Scheduler.USER, None, print, warnings.append)
    units = project.parent / "config" / "systemd" / "user"
    service, timer_unit = sorted(units.iterdir())
    assert "hunter2" not in service.read_text() + timer_unit.read_text() + "".join(warnings)
    assert "backup --scheduled --stack prod\n" in service.read_text() and "22:15" in timer_unit.read_text()
    assert "PROXMOX_SWARM_NOTIFY" in warnings[0] and (project.parent / "nas").is_dir()

    timer.remove_timer("prod", project, Scheduler.USER, print)
    assert list(units.iterdir()) == []
    calls = (project.parent / "calls").read_text().splitlines()
    assert calls == [
        "--user daemon-reload",
        f"--user enable --now {timer_unit.name}",
        f"--user disable --now {timer_unit.name}",
    ]


def test_a_passphrase_set_only_in_the_shell_is_refused(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "hunter2")
    with pytest.raises(CommandError, match=r"prod\.env"):
        timer.install_timer("prod", project, Scheduler.USER, None, print, print)
    assert not (project.parent / "calls").exists()


def test_a_backup_passphrase_set_only_in_the_shell_is_refused(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    save_variables("prod", {"PULUMI_CONFIG_PASSPHRASE": "the stack's"})
    monkeypatch.setenv("PROXMOX_SWARM_BACKUP_PASSPHRASE_FILE", str(project / "own"))
    with pytest.raises(CommandError, match="PROXMOX_SWARM_BACKUP_PASSPHRASE_FILE"):
        timer.install_timer("prod", project, Scheduler.USER, None, print, print)
    assert not (project.parent / "calls").exists()
