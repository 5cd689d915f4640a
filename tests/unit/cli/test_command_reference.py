"""docs/commands.md matches the commands, and the examples are valid command lines."""

import re
import shlex
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from proxmox_swarm.cli import main
from proxmox_swarm.cli.command_table import COMMANDS
from proxmox_swarm.cli.examples import EXAMPLES
from proxmox_swarm.cli.reference import lab_markdown, markdown

PAGE = Path(__file__).parents[3] / "docs" / "commands.md"


def test_the_page_is_up_to_date():
    assert PAGE.read_text() == markdown(), "run: python -m proxmox_swarm.cli.reference > docs/commands.md"
    lab_page = PAGE.parent / "contributing" / "lab-commands.md"
    assert lab_page.read_text() == lab_markdown(), f"run: python -m proxmox_swarm.cli.reference lab > {lab_page}"


def test_the_page_has_exactly_the_visible_commands():
    headings = re.findall(r"^### (.+)", markdown() + lab_markdown(), re.MULTILINE)
    visible = {name for name, entry in COMMANDS.items() if entry.summary}
    assert {words.split()[1] for words in headings if words.startswith("proxmox-swarm")} == visible
    assert {"proxmox-swarm stacks rollback", "lab exec", "lab fault clear"} <= {*headings}
    assert "--in-lab" not in markdown() + lab_markdown()


@pytest.mark.parametrize("words", EXAMPLES)
def test_examples_are_in_the_help_and_use_existing_options(words):
    names, command = words.split()[1:], typer.main.get_command(main.app)
    for name in names:
        command = command.commands[name]
    output = CliRunner().invoke(main.app, [*names, "--help"]).output
    for code in EXAMPLES[words].values():
        assert code in output
        arguments = shlex.split(code.partition(words)[2].removesuffix(')"'))
        _, extra, _ = command.make_parser(command.context_class(command)).parse_args([*arguments])
        assert not extra or "--" in arguments


def test_help_shows_arguments_without_python_types():
    output = CliRunner().invoke(main.app, ["update", "--help"]).output
    assert output.splitlines()[0].endswith("update [OPTIONS] [NODE]...")
    assert "list[" not in output
