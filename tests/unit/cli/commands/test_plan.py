"""The exit status of `plan` and `drift`, and their output when Pulumi returns no plan."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import plan as module
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.operations.plan import make_plan
from proxmox_swarm.plan.render import NO_STATE

ERROR = {"severity": "error", "message": "error: swarm:nodes: no such pool"}
CREATED = {
    "op": "create",
    "newState": {"urn": "urn::a::b::x", "type": "pulumi-python:dynamic/swarm:Secret", "custom": True},
}


@pytest.mark.parametrize(
    ("output", "status", "plan", "drift"),
    [({"steps": []}, 0, 0, 0), ({"steps": [CREATED]}, 0, 0, 2), ({"steps": [], "diagnostics": [ERROR]}, 1, 1, 1)],
)
def test_plan_and_drift_exit_statuses_reflect_the_preview(
    output: object, status: int, plan: int, drift: int, preview_result: list[object]
) -> None:
    preview_result[:] = [json.dumps(output), status]
    assert CliRunner().invoke(module.app, ["plan"]).exit_code == plan
    assert CliRunner().invoke(module.app, ["drift", "--format", "json"]).exit_code == drift
    assert ["--refresh" in words for words in preview_result[2:] if isinstance(words, list)] == [False, True]
    assert [run.rules_refuse for run in preview_result[2:] if isinstance(run, RunOptions)] == [True, False]


def test_a_pulumi_error_without_a_plan_is_reported(preview_result: list[object]) -> None:
    preview_result[:] = ["error: no passphrase", 255]
    with pytest.raises(module.CommandError, match="no passphrase"):
        make_plan("prod", [], say=print)


@pytest.mark.parametrize("form", ["text", "markdown"])
def test_the_first_line_says_whether_the_state_was_missing(
    form: str, preview_result: list[object], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    preview_result[:] = [json.dumps({"steps": [CREATED]}), 0]
    assert NO_STATE not in CliRunner().invoke(module.app, ["plan", "--format", form]).stdout
    monkeypatch.delenv("PULUMI_BACKEND_URL")
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path))
    assert NO_STATE in CliRunner().invoke(module.app, ["plan", "--format", form]).stdout.splitlines()[0]


@pytest.mark.parametrize("form", ["text", "markdown"])
def test_the_first_line_says_why_there_was_no_refresh(form, preview_result, monkeypatch):
    preview_result[:] = [json.dumps({"steps": []}), 0]
    refreshed = CliRunner().invoke(module.app, ["plan", "--format", form]).stdout
    monkeypatch.setenv("OBSTACLE", "xyzzy")
    done = CliRunner().invoke(module.app, ["plan", "--format", form])
    assert done.exit_code == 0 and "xyzzy" in done.stdout.splitlines()[0] and "refresh" not in refreshed
