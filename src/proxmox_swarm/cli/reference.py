"""Generate docs/commands.md from the commands' help.

With the argument ``lab``, generate docs/contributing/lab-commands.md.
"""

from __future__ import annotations

import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from importlib import metadata
from typing import Any

import typer

from proxmox_swarm.cli import help_format, main
from proxmox_swarm.cli.command_table import GROUPS
from proxmox_swarm.cli.options import DEFAULT_STACK_HELP, STACK_HELP

INTRODUCTION = """\
# Commands

<!-- Generated: see contributing/README.md. -->

This page lists every command of `proxmox-swarm`. `proxmox-swarm COMMAND --help` prints the same text.
For the `lab` command, see [Lab](lab.md#commands).

## The `--stack` option

A Pulumi stack is one cluster, such as `prod`, with its settings in `Pulumi.NAME.yaml`. A Docker stack is an application
that runs on the cluster. `--stack` always selects a Pulumi stack. Unless a command states another default, it uses
`$PROXMOX_SWARM_STACK`, else the lab if the lab is in use, else the only stack that is set up. For the details, see
[Operations](operations.md).
"""
LAB_INTRODUCTION = """\
# Lab commands

<!-- Generated: see README.md. -->

This page lists every command of `lab`, which controls the [lab](../lab.md). `lab COMMAND --help` prints the same text.

## Control the lab
"""
_STACK_LINK = "The [Pulumi stack](#the---stack-option)."


def markdown() -> str:
    """Return the page of the ``proxmox-swarm`` command."""
    root: Any = typer.main.get_command(main.app)
    blocks = [INTRODUCTION.rstrip(), "## Overview"]
    for title, entries in GROUPS.items():
        rows = [(f"[`{name}`](#proxmox-swarm-{name})", entry.summary) for name, entry in entries.items()]
        blocks.append(_table(title, rows))
    for title, entries in GROUPS.items():
        blocks.append(f"## {title}")
        for name in entries:
            blocks += _sections(root.commands[name], f"proxmox-swarm {name}")
    return "\n\n".join(blocks) + "\n"


def lab_markdown() -> str:
    """Return the page of the ``lab`` command."""
    return "\n\n".join([LAB_INTRODUCTION.rstrip(), *_sections(_lab_command(), "lab")]) + "\n"


def _lab_command() -> Any:
    """Load the ``lab`` command through its entry point, because the command line must not import the lab."""
    module = metadata.distribution("proxmox-swarm").entry_points["lab"].module
    command = typer.main.get_command(importlib.import_module(module).app)
    help_format.apply(command, "lab")
    return command


def _sections(command: Any, words: str) -> Iterator[str]:
    """Yield the Markdown blocks of a command and its visible subcommands."""
    context = command.context_class(command, info_name=words, help_option_names=[])
    yield f"### {words}"
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        if paragraph.startswith("\b"):  # Click's marker for preformatted text
            yield f"```\n{paragraph[1:].strip()}\n```"
        elif paragraph:
            yield _escape(" ".join(paragraph.split()))
    yield f"```\n{' '.join([words, *command.collect_usage_pieces(context)])}\n```"
    for kind in ("argument", "option"):
        records = (each.get_help_record(context) for each in command.params if each.param_type_name == kind)
        if rows := [(f"`{name}`", _description(text)) for name, text in filter(None, records)]:
            yield _table(kind.capitalize(), rows)
    if examples := help_format.example_lines(words):
        yield "\n".join(["```sh", *examples, "```"])
    for name, subcommand in getattr(command, "commands", {}).items():
        if not subcommand.hidden:
            yield from _sections(subcommand, f"{words} {name}")


def _description(text: str) -> str:
    text = _escape(" ".join(text.split()))
    return text.replace(f"{STACK_HELP} {DEFAULT_STACK_HELP}", _STACK_LINK).replace(STACK_HELP, _STACK_LINK)


def _table(title: str, rows: list[tuple[str, str]]) -> str:
    lines = (" | ".join(cell.replace("|", "\\|") for cell in row) for row in [(title, "Description"), *rows])
    head, *body = (f"| {line} |" for line in lines)
    return "\n".join([head, "|---|---|", *body])


def _escape(text: str) -> str:
    """Escape the characters that Markdown would interpret, except in inline code."""
    return re.sub(r"`[^`]*`|[<*]", lambda found: found[0] if found[0][0] == "`" else f"\\{found[0]}", text)


if __name__ == "__main__":
    sys.stdout.write(lab_markdown() if sys.argv[1:] == ["lab"] else markdown())
