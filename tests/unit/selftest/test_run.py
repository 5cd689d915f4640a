"""The selftest always cleans up and writes its report, and creates nothing before the user confirms."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.selftest import plan, run
from proxmox_swarm.selftest.project import Project, cause
from proxmox_swarm.selftest.steps import Skipped, Step


def raising(error):
    def action(*_):
        raise error

    return action


@pytest.fixture
def selftest(project, monkeypatch):
    """Run a selftest with these steps against an empty API, and return each step's result."""

    def start(*steps, confirm=None, keep=False):
        monkeypatch.setattr(run, "STEPS", steps)
        run.Selftest(project, "prod", print).run(plan.Options(), confirm, keep=keep, file=project / "report.yaml")
        return {step["step"]: step["result"] for step in yaml.safe_load((project / "report.yaml").read_text())["steps"]}

    start.removed = []
    monkeypatch.setattr(run.report.Report, "add_hosts", lambda *_: None)
    monkeypatch.setattr(run, "open_client", lambda *_, **__: SimpleNamespace(read=lambda *_, **__: []))
    monkeypatch.setattr(run, "choose", partial(plan.choose, probe=lambda *_: []))
    monkeypatch.setattr(run.preflight, "checks", lambda _: [Finding("storage nas", "not active", warning=True)])
    monkeypatch.setattr(run.leftovers, "remove", lambda _, settings: start.removed.append(settings.stack))
    return start


@pytest.mark.parametrize(
    ("error", "result"),
    [(ProxmoxError("full"), "failed"), (KeyError("a bug"), "failed"), (KeyboardInterrupt(), "interrupted")],
)
def test_selftest_cleans_up_and_skips_later_steps_after_an_error(selftest, project, error, result) -> None:
    steps = selftest(Step("a", raising(error)), Step("b", lambda _: ""))
    assert steps == {"checks": "passed", "a": result, "b": "not run", "clean-up": "passed"}
    assert len(selftest.removed) == 1 and not Project(project, "prod").folder.exists()


def test_selftest_continues_after_a_skipped_or_optional_step(selftest) -> None:
    observed = Step("b", raising(CommandError("lost")), needed=False)
    steps = selftest(Step("a", raising(Skipped("no IPVS"))), observed, Step("c", lambda _: ""))
    assert [steps[name] for name in "abc"] == ["skipped", "failed", "passed"]


def test_nothing_is_created_without_confirmation(selftest, project) -> None:
    with pytest.raises(CommandError, match="declined"):
        selftest(Step("a", raising(AssertionError())), confirm=raising(CommandError("declined")))
    assert not selftest.removed and not Project(project, "prod").folder.exists()


def test_a_clean_up_that_failed_is_repeated_by_the_next_run(selftest, project, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(run.leftovers, "remove", raising(ProxmoxError("host is offline")))
        assert selftest(Step("a", lambda _: ""))["clean-up"] == "failed"
    left = Project(project, "prod").plan().name
    selftest(Step("a", lambda _: ""))
    assert len(selftest.removed) == 2 and selftest.removed[0] == left


def test_a_kept_cluster_is_removed_only_on_request(selftest, project) -> None:
    selftest(Step("a", raising(CommandError("lost"))), keep=True)
    with pytest.raises(CommandError, match="--clean"):
        selftest(Step("a", lambda _: ""))
    assert not selftest.removed
    run.Selftest(project, "prod", print).clean()
    assert len(selftest.removed) == 1


def test_clean_is_refused_while_a_selftest_is_running(selftest, project) -> None:
    with Project(project, "prod").locked(), pytest.raises(CommandError):
        run.Selftest(project, "prod", print).clean()


def test_commands_inherit_only_the_credentials_of_the_stack(project, monkeypatch) -> None:
    own = {"PULUMI_BACKEND_URL": "s3://state", "PULUMI_CONFIG_PASSPHRASE": "hunter2", "PROXMOX_SWARM_STACKS": "shop"}
    for name, value in {**own, "PROXMOX_VE_API_TOKEN": "a@pve!b=c", "SSL_CERT_FILE": "ca.pem"}.items():
        monkeypatch.setenv(name, value)
    environment = Project(project, "prod").stack("selftest-1").environment
    assert not own.items() & environment.items()
    assert environment["PROXMOX_VE_API_TOKEN"] == "a@pve!b=c" and environment["SSL_CERT_FILE"] == f"{Path.cwd()}/ca.pem"


def test_the_cause_leaves_out_progress_and_the_advice_to_repeat() -> None:
    output = (
        "refresh   2 nodes   3 s\nerror: a: full\n→ make room\nerror: failed. Run `x up --stack selftest-1` again\n"
    )
    assert cause(output, "selftest-1") == "error: a: full\n→ make room"
