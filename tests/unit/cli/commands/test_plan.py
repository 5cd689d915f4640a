"""`plan` and `drift` by their exit status, and where Pulumi gives no plan."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import plan as module
from proxmox_swarm.operations.plan import make_plan
from proxmox_swarm.plan.render import NO_STATE
from proxmox_swarm.settings.run_options import RunOptions

ERROR = {"severity": "error", "message": "error: swarm:nodes: no such pool"}
CREATED = {
    "op": "create",
    "newState": {"urn": "urn::a::b::x", "type": "pulumi-python:dynamic/swarm:Secret", "custom": True},
}


@pytest.mark.parametrize(
    ("said", "status", "plan", "drift"),
    [({"steps": []}, 0, 0, 0), ({"steps": [CREATED]}, 0, 0, 2), ({"steps": [], "diagnostics": [ERROR]}, 1, 1, 1)],
)
def test_the_exit_status_says_what_was_found(
    said: object, status: int, plan: int, drift: int, answer: list[object]
) -> None:
    answer[:] = [json.dumps(said), status]
    assert CliRunner().invoke(module.app, ["plan"]).exit_code == plan
    assert CliRunner().invoke(module.app, ["drift", "--format", "json"]).exit_code == drift
    assert ["--refresh" in words for words in answer[2:] if isinstance(words, list)] == [False, True]
    assert [run.rules_refuse for run in answer[2:] if isinstance(run, RunOptions)] == [True, False]


def test_what_pulumi_says_instead_of_a_plan_is_told(answer: list[object]) -> None:
    answer[:] = ["error: no passphrase", 255]
    with pytest.raises(module.CommandError, match="no passphrase"):
        make_plan("prod", [], say=print)


@pytest.mark.parametrize("form", ["text", "markdown"])
def test_the_first_line_says_whether_the_state_was_missing(
    form: str, answer: list[object], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    answer[:] = [json.dumps({"steps": [CREATED]}), 0]
    assert NO_STATE not in CliRunner().invoke(module.app, ["plan", "--format", form]).stdout
    monkeypatch.delenv("PULUMI_BACKEND_URL")
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path))
    assert NO_STATE in CliRunner().invoke(module.app, ["plan", "--format", form]).stdout.splitlines()[0]


@pytest.mark.parametrize("form", ["text", "markdown"])
def test_the_first_line_says_why_there_was_no_refresh(form, answer, monkeypatch):
    answer[:] = [json.dumps({"steps": []}), 0]
    refreshed = CliRunner().invoke(module.app, ["plan", "--format", form]).stdout
    monkeypatch.setenv("OBSTACLE", "xyzzy")
    done = CliRunner().invoke(module.app, ["plan", "--format", form])
    assert done.exit_code == 0 and "xyzzy" in done.stdout.splitlines()[0] and "refresh" not in refreshed
