"""The old names of commands and options are still accepted and behave as before."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli import main, options
from proxmox_swarm.cli.commands import import_swarm, lab, recovery
from proxmox_swarm.operations import context, plan
from proxmox_swarm.operations import context as stack_context
from proxmox_swarm.operations.lab import bring_up
from proxmox_swarm.runner.operations import destroy as destroy_operation
from proxmox_swarm.runner.operations import refresh as refresh_operation
from proxmox_swarm.runner.operations import up as up_operation
from proxmox_swarm.runner.stack import Stack
from tests import golden

Calls = list[tuple[str, tuple[Any, ...], dict[str, Any]]]


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> Calls:
    """Record the operations that commands call, without running them."""
    recorded: Calls = []

    def record_calls(module: Any, name: str, result: object = None, label: str = "") -> None:
        def call(*arguments: Any, **kwargs: Any) -> object:
            recorded.append((label or name, arguments, kwargs))
            return result

        monkeypatch.setattr(module, name, call)

    record_calls(up_operation, "up", label="run_up")
    record_calls(destroy_operation, "destroy", label="run_destroy")
    record_calls(bring_up, "bring_up")
    record_calls(refresh_operation, "refresh", 3)
    record_calls(plan, "preview_stack", 4)
    record_calls(lab, "down")
    record_calls(lab, "prepare")
    record_calls(recovery, "take_backup")
    record_calls(recovery, "recover")
    record_calls(recovery, "restore")
    monkeypatch.setattr(recovery, "check_stack", lambda *_: None)
    record_calls(import_swarm, "import_swarm", True)
    for module in (context, recovery, import_swarm):
        monkeypatch.setattr(module, "enter_stack", lambda _: None)
    monkeypatch.setattr(context, "prepare_run", lambda name, _, **__: Stack(name, Path.cwd(), {}))
    return recorded


def run(*words: str) -> int:
    return CliRunner().invoke(main.app, [*words], catch_exceptions=False).exit_code


def test_leave_is_an_alias_of_exclude(calls: Calls) -> None:
    assert run("up", "--leave", "a", "--leave", "b") == 0
    assert run("up", "--exclude", "a", "--", "--target", "x") == 0
    assert [name for name, _, _ in calls] == ["bring_up", "run_up"] * 2
    [_, first, _, second] = [kwargs for _, _, kwargs in calls]
    assert (first["exclude"], first["options"], first["confirm"]) == (["a", "b"], [], None)
    assert (second["exclude"], second["options"]) == (["a"], ["--target", "x"])


def test_up_uses_the_lab_for_a_stack_that_exists_only_in_the_lab(
    calls: Calls, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(tmp_path))
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path))
    file = tmp_path / "state" / ".pulumi" / "stacks" / "swarm" / "second.json"
    file.parent.mkdir(parents=True)
    file.touch()
    assert run("up", "--stack", "second") == 0
    monkeypatch.setenv("PULUMI_BACKEND_URL", "file:///mine")
    assert run("up", "--stack", "second", "--yes") == 0
    assert run("up", "--stack", "second", "--in-lab") == 0
    assert [name for name, _, _ in calls] == ["bring_up", "run_up", "run_up", "bring_up", "run_up"]


def test_prepare_converge_destroy_and_down_call_their_operations(calls: Calls) -> None:
    assert [run(*words.split()) for words in ("prepare", "converge --leave a", "destroy", "down --stack lab")] == [
        0
    ] * 4
    assert [name for name, _, _ in calls] == ["prepare", "run_up", "run_destroy", "down"]
    assert calls[1][2] == {
        "exclude": ["a"],
        "options": [],
        "confirm": None,
        "remove": [],
        "ask": None,
        "report": ANY,
        "describe": plan.describe,
        "wait": 0,
    }
    assert (calls[2][2]["ask"], calls[2][2]["confirmed"]) == (None, None)


def test_around_is_an_alias_of_preview_refresh_and_up(calls: Calls) -> None:
    assert run("around", "-s", "prod", "preview", "--json") == 4
    assert run("around", "-s", "prod", "--leave", "a", "--", "refresh", "--yes") == 3
    assert run("around", "--stack", "prod", "up", "--refresh", "--yes") == 0
    (preview, refresh, up) = calls
    assert preview[1] == ("prod", [], ["--json"])
    assert refresh[2] == {"exclude": ["a"], "options": ["--yes"]}
    assert (up[2]["exclude"], up[2]["options"], up[2]["confirm"]) == ([], ["--refresh", "--yes"], None)
    assert isinstance(CliRunner().invoke(main.app, ["around", "-s", "prod", "destroy"]).exception, options.CommandError)


def test_preview_passes_options_through_without_a_double_dash(calls: Calls) -> None:
    assert run("preview", "--stack", "prod", "--diff", "--json") == 4
    assert calls[0][1] == ("prod", [], ["--diff", "--json"])


def test_adoption_is_an_alias_of_import(calls: Calls) -> None:
    assert [run("adoption", "10.0.0.1", "-s", "prod"), run("import", "10.0.0.1", "-s", "prod")] == [0, 0]
    assert [arguments[:1] + arguments[2:3] for _, arguments, _ in calls] == [("prod", "10.0.0.1")] * 2


@pytest.mark.parametrize("option", ["--stop-decisions", "--allow-quorum-loss"])
def test_a_backup_accepts_the_options_that_it_no_longer_needs(calls: Calls, option: str) -> None:
    assert run("backup", option) == 0
    assert [name for name, _, _ in calls] == ["take_backup"]


@pytest.mark.parametrize("option", ["--others-are-gone", "--confirm-others-offline"])
def test_both_names_of_confirm_others_offline_are_accepted(calls: Calls, option: str) -> None:
    assert run("recover", "--yes", option) == 0
    assert run("restore", "file", "--node", "a", option) == 0
    assert [
        next(a for a in arguments if isinstance(a, recovery.Choices)).others_offline for _, arguments, _ in calls
    ] == [
        True,
        True,
    ]


RELEASED_OPTIONS = {
    "start": {"--stack", "-s"},
    "rebalance": {"--service", "--dry-run", "--timeout", "--stack"},
    "connect": {"--stack"},
    "drain": {"--reason", "--stack"},
    "undrain": {"--stack"},
    "status": {"--stack", "--json"},
    "backup": {"--stack", "--to", "--node"},
    "recover": {"--stack", "--to", "--yes", "-y", "--key-from-stdin"},
    "restore": {"--stack", "--node", "--yes", "-y", "--discard-newer", "--key-from-stdin"},
    "unlock": {"--stack", "--key-from-stdin"},
    "repair": {"--stack", "--cancelled"},
    "forget-host": {"--stack", "--yes"},
    "known-hosts": {"--stack"},
}
RELEASED_STACKS_OPTIONS = {
    "up": {"--stack", "--yes"},
    "down": {"--volumes", "--stack", "--yes"},
    "restart": {"--stack"},
}


def test_released_options_still_exist() -> None:
    commands = main._Commands()
    groups = [(RELEASED_OPTIONS, commands), (RELEASED_STACKS_OPTIONS, commands["stacks"].commands)]
    for wanted, found in groups:
        for name, names in wanted.items():
            assert names <= {option for parameter in found[name].params for option in parameter.opts}, name


def test_old_names_are_not_in_the_help() -> None:
    shown = CliRunner().invoke(main.app, ["--help"]).output
    assert not {"around", "converge", "prepare", "adoption"} & set(shown.split())


# -- confirmation ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("command", ["up", "destroy"])
def test_a_real_stack_needs_yes_without_a_terminal(calls: Calls, command: str) -> None:
    os.environ["PULUMI_BACKEND_URL"] = "file:///mine"
    refused = CliRunner().invoke(main.app, [command, "--stack", "prod"])
    assert isinstance(refused.exception, options.CommandError) and "--yes" in str(refused.exception)
    assert calls == []
    assert run(command, "--stack", "prod", "--yes") == 0
    assert not any(calls[0][2].get(name) for name in ("confirm", "ask", "confirmed"))


def test_destroy_with_confirm_does_not_prompt(calls: Calls) -> None:
    assert run("destroy", "--stack", "prod", "--confirm", "prod") == 0
    assert (calls[0][2]["ask"], calls[0][2]["confirmed"]) == (None, "prod")


def test_a_real_stack_prompts_for_confirmation_at_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(options.sys.stdin, "isatty", lambda: True, raising=False)
    confirm = options.confirmation("prod", yes=False)
    assert confirm is not None and options.confirmation("lab", yes=False) is None
    monkeypatch.setattr(options.typer, "confirm", lambda _: False)
    with golden.raises(options.CommandError):
        confirm("so?")


def test_unknown_arguments_are_not_passed_to_pulumi(calls: Calls) -> None:
    assert run("up", "prod") == 2
    assert run("up", "--exlude", "a") == 2
    assert calls == []


def test_enter_stack_loads_the_environment_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "proxmox-swarm" / "prod.env"
    file.parent.mkdir()
    file.touch(mode=0o600)
    file.write_text("PROXMOX_VE_API_TOKEN=x\n")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    stack_context.enter_stack("prod")
    assert os.environ["PROXMOX_VE_API_TOKEN"] == "x"
