"""Options, prompts and output functions that several commands share."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import Annotated

import typer

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError

StackOption = Annotated[str, typer.Option("--stack", "-s", help="The stack, as in Pulumi.<stack>.yaml.")]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")]
ExcludeOption = Annotated[
    list[str] | None,
    typer.Option("--exclude", metavar="NODE", help="Leave this node as it is and work on the rest; may be repeated."),
]
RemoveOption = Annotated[
    list[str] | None,
    typer.Option(
        "--remove",
        metavar="NODE",
        help="Delete this protected node, or data disk (NODE-data), which the settings no longer have.",
    ),
]
#: The name that ``--exclude`` had before.
LeaveOption = Annotated[list[str] | None, typer.Option("--leave", metavar="NODE", hidden=True)]
KeyOption = Annotated[
    bool, typer.Option("--key-from-stdin", help="Read the unlock key there instead of in the stack's outputs.")
]
#: For commands that hand on to Pulumi what stands behind ``--``.
PULUMI_OPTIONS = {"allow_extra_args": True}


def say(text: str) -> None:
    """Print a line to standard output."""
    typer.echo(text)


def say_stderr(text: str) -> None:
    """Print a line to standard error, for commands whose standard output is data."""
    typer.echo(text, err=True)


def ask(question: str) -> str:
    """Prompt for a line. Raises CommandError without a terminal."""
    if not sys.stdin.isatty():
        raise CommandError("nobody is here to be asked: --yes, if you mean it")
    return str(typer.prompt(question))


def confirmation(stack: str, *, yes: bool) -> Callable[[str], None] | None:
    """Return the prompt that confirms a change, or None in the lab and with ``yes``."""
    if yes or stack == hints.LAB:
        return None
    if not sys.stdin.isatty():
        raise CommandError(
            f"changing stack {stack} needs a person at a terminal to agree, or --yes. Nothing was changed; "
            f"`{hints.command(stack, 'preview')}` shows what `up` would do"
        )
    return _confirm


def _confirm(question: str) -> None:
    if not typer.confirm(question):
        raise CommandError("not confirmed: no node was changed")


def pulumi_options(context: typer.Context) -> Sequence[str]:
    """Return the options after ``--``, and reject a stray argument before it."""
    if context.args and not context.args[0].startswith("-"):
        raise typer.BadParameter(f"unexpected argument {context.args[0]}; options for Pulumi stand behind --")
    return context.args


def key_from_stdin() -> str:
    """Read the unlock key from standard input, which keeps it out of the process list and shell history."""
    return sys.stdin.readline().strip()
