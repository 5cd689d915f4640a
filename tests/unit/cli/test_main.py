"""Help and error output. Only unexpected errors show a traceback."""

from __future__ import annotations

import importlib
import pkgutil
import subprocess
import sys

import pytest
import typer
from typer.testing import CliRunner

from proxmox_swarm.cli import commands, main
from proxmox_swarm.cli.command_table import COMMANDS, GROUPS, HIDDEN
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.lab.image import ImageError
from proxmox_swarm.lab.namespace import LabError
from proxmox_swarm.lab.prerequisites import PrerequisiteError
from proxmox_swarm.operations.lab import bring_up
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.toolchain import ToolchainError


@pytest.mark.parametrize("kind", [CommandError, LabError, ImageError, PrerequisiteError, ProxmoxError, ToolchainError])
def test_expected_errors_are_one_line_without_a_traceback(
    kind: type[Exception], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise kind("what to do now")

    monkeypatch.delenv("PROXMOX_SWARM_DEBUG", raising=False)
    monkeypatch.setattr(bring_up, "bring_up", fail)
    monkeypatch.setattr("sys.argv", ["proxmox-swarm", "up"])
    with pytest.raises(SystemExit) as ended:
        main.main()
    assert ended.value.code == 1
    assert capsys.readouterr().err == "error: what to do now\n"


def test_an_unexpected_error_is_not_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(bring_up, "bring_up", fail)
    assert isinstance(CliRunner().invoke(main.app, ["up"]).exception, ZeroDivisionError)


def test_the_table_lists_exactly_the_commands_of_the_modules():
    found = {}
    for module in pkgutil.iter_modules(commands.__path__):
        app = importlib.import_module(f"{commands.__name__}.{module.name}").app
        for name, command in typer.main.get_group(app).commands.items():
            assert name not in found
            found[name] = (module.name, command.hidden)
    assert found == {name: (entry.module, not entry.summary) for name, entry in COMMANDS.items()}
    assert len(COMMANDS) == len(HIDDEN) + sum(map(len, GROUPS.values()))


def test_help_has_one_line_for_each_command_and_imports_none():
    script = "import atexit, sys; atexit.register(lambda: print(*sys.modules, file=sys.stderr)); "
    script += "from proxmox_swarm.cli.main import main; main()"
    done = subprocess.run([sys.executable, "-c", script, "--help"], capture_output=True, text=True, check=True)
    assert [name for name in done.stderr.split() if name.startswith((commands.__name__, "rich", "pydantic"))] == []
    lines = [line.split(maxsplit=1) for line in done.stdout.splitlines()]
    assert [name for name, entry in COMMANDS.items() if [name, entry.summary] not in lines] == list(HIDDEN)


@pytest.mark.parametrize("words", [[], ["up"], ["stacks", "down"]])
def test_help_shows_no_type_for_a_flag(words):
    result = CliRunner().invoke(main.app, [*words, "--help"])
    assert result.exit_code == 0
    assert "<bool>" not in result.output


def test_help_does_not_cut_the_summaries_of_subcommands():
    lines = CliRunner().invoke(main.app, ["stacks", "--help"]).output.partition("Commands:")[2].splitlines()
    assert lines
    assert [line for line in lines if line.endswith("...")] == []
