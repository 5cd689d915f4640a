"""`proxmox-swarm exec` runs a command unchanged, in the environment of `up`."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli import main
from proxmox_swarm.cli.commands import exec as module
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack import Stack
from tests import golden


def test_exec_passes_options_through_to_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    ran: list[tuple[str, list[str], dict[str, str]]] = []
    monkeypatch.setattr(module, "prepare_pulumi", lambda name, _: Stack(name, Path(), {"A": "1"}))
    monkeypatch.setattr(os, "execvpe", lambda *call: ran.append(call))
    done = CliRunner().invoke(main.app, ["exec", "--stack", "prod", "--", "pulumi", "stack", "--show-urns"])
    assert done.exit_code == 0
    assert ran == [("pulumi", ["pulumi", "stack", "--show-urns"], {"A": "1", "PULUMI_STACK": "prod"})]


@pytest.mark.parametrize(("words", "expected"), [([], []), (["--", "/no/such"], ["/no/such"])])
def test_exec_reports_a_missing_command(monkeypatch: pytest.MonkeyPatch, words: list[str], expected: list[str]) -> None:
    monkeypatch.setattr(module, "prepare_pulumi", lambda name, _: Stack(name, Path(), {}))
    failed = CliRunner().invoke(main.app, ["exec", "--stack", "prod", *words]).exception
    assert isinstance(failed, CommandError)
    golden.check(str(failed), *expected)


@pytest.mark.parametrize("words", [["no_such_web", "ls", "a b"], ["-it", "no_such_web", "--", "ls", "a b"]])
def test_exec_with_a_service_name_suggests_shell(monkeypatch: pytest.MonkeyPatch, words: list[str]) -> None:
    monkeypatch.setattr(module, "prepare_pulumi", lambda name, _: Stack(name, Path(), {}))
    failed = CliRunner().invoke(main.app, ["exec", "--stack", "prod", *words]).exception
    assert "`proxmox-swarm shell no_such_web --stack prod -- ls 'a b'`" in str(failed)
