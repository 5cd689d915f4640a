"""The ``stacks add`` command. :mod:`cli.commands.stacks` adds it to its group."""

from __future__ import annotations

import itertools
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.cli.options import DEFAULT_STACK, NamedStackOption, is_stack_named, pairs, say, say_stderr
from proxmox_swarm.cli.secret_input import read_secret, without_echo
from proxmox_swarm.common.errors import CommandError

if TYPE_CHECKING:
    from proxmox_swarm.project.catalog.addition import Question


def _shipped() -> dict[str, str]:
    from proxmox_swarm.project.catalog.needs import shipped_stacks

    return {name: needs.summary for name, needs in shipped_stacks().items()}


def add_command(
    context: typer.Context,
    stack_names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME]...",
            help="A shipped stack, or your own Docker Compose project in stacks/NAME/.",
            autocompletion=lambda: list(_shipped()),
        ),
    ] = None,
    env: Annotated[
        list[str] | None, typer.Option("--env", "-e", metavar="NAME=VALUE", help="Set a variable. Repeatable.")
    ] = None,
    secret: Annotated[
        list[str] | None,
        typer.Option(
            "--secret", metavar="NAME=FILE", help="Read a secret from a file, or - for standard input. Repeatable."
        ),
    ] = None,
    data: Annotated[
        list[str] | None,
        typer.Option(
            "--data",
            metavar="FOLDER",
            help="Store a mounted folder, such as ./data, on a node although it has files here. Repeatable.",
        ),
    ] = None,
    stack: NamedStackOption = DEFAULT_STACK,
) -> None:
    """Add a Docker stack to the project, with the settings that it needs.

    Without a name, lists the shipped stacks. Nothing is deployed until the next `up`.
    """
    if not stack_names:
        summaries = _shipped()
        width = max(map(len, summaries))
        for name, summary in summaries.items():
            say(f"{name:{width}}  {summary}")
        return
    # Imported late, because the other `stacks` commands do not need these modules.
    from proxmox_swarm.operations.stacks.add import add
    from proxmox_swarm.project.catalog.addition import Answers

    stack = stack if is_stack_named(context) else stack_choice.choose()
    sources = pairs(secret or [], "--secret", "FILE")
    if list(sources.values()).count("-") > 1:
        raise typer.BadParameter("only one secret can come from standard input", param_hint="--secret")
    secrets = {name: _text(read_secret(name, Path(source))) for name, source in sources.items()}
    answers = Answers(pairs(env or [], "--env", "VALUE"), secrets, _ask if sys.stdin.isatty() else None, data or ())
    add(stack, Path.cwd(), stack_names, answers, say)


def _text(value: bytes) -> str:
    return value.decode(errors="surrogateescape")


def _ask(question: Question) -> str:
    """Prompt until the answer is acceptable."""
    say_stderr(str(question))
    while True:
        if question.secret is None:
            answer = str(typer.prompt(question.name, err=True)).strip()
        elif question.secret.lines:
            answer = _hidden_lines(question.name)
        else:
            try:
                answer = _text(read_secret(question.name))
            except CommandError as error:
                say_stderr(str(error))
                continue
            if not answer:  # also at the end of input
                raise typer.Abort
        if not (objection := question.objection(answer)):
            return answer
        say_stderr(f"{question.name}: {objection}")


def _hidden_lines(name: str) -> str:
    """Read lines up to an empty line. Echo stays off between the lines, so that they can be pasted together."""
    with without_echo():
        say_stderr(f"Value of {name} (hidden; end with an empty line):")
        value = "".join(itertools.takewhile(str.strip, iter(sys.stdin.readline, "")))
    if not value:
        raise typer.Abort
    return value
