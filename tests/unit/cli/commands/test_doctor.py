"""`doctor` prints a line for each check and a fix for each problem, and sets an exit status for scripts."""

from __future__ import annotations

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import doctor as module
from proxmox_swarm.common.finding import Finding


@pytest.mark.parametrize(("problem", "status"), [("", 0), ("not there", 1)])
def test_doctor_prints_the_fix_and_exits_with_1_for_a_problem(
    problem: str, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "enter_stack", lambda _: None)
    monkeypatch.setattr(
        module, "findings", lambda *_: [Finding("settings"), Finding("bridge vmbr0", problem, "create it")]
    )
    done = CliRunner().invoke(module.app, ["--stack", "prod"])
    assert done.exit_code == status
    assert ("create it" in done.output) == ("not there" in done.output) == bool(problem)
