"""Options, prompts and output functions that several commands share."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Sequence
from typing import Annotated, Any

import typer

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD

#: The default of a ``--stack`` parameter. The option's callback replaces it with the chosen stack.
DEFAULT_STACK = ""
STACK_HELP = "The Pulumi stack (the cluster in Pulumi.NAME.yaml), not a Docker stack."
#: Parameters with which a command that normally asks for confirmation can make a change without asking.
_SKIP_CONFIRMATION = ("yes", "confirmed", "overwrite_state", "overwrite_settings", "clean")


def is_stack_named(context: typer.Context) -> bool:
    """Return whether the command line has ``--stack``. An empty name counts, as it may be a script's unset variable."""
    source = context.get_parameter_source("stack")
    return source is not None and source.name != "DEFAULT"


def _stack(context: typer.Context, value: str) -> str:
    return value if is_stack_named(context) or context.resilient_parsing else stack_choice.choose()


def _changed_stack(context: typer.Context, value: str) -> str:
    if is_stack_named(context) or context.resilient_parsing:
        return value
    # Options on the command line are processed first, so they are in `params` by now.
    given, options = context.params, {option.name for option in context.command.params}
    if any(given.get(name) for name in ("in_lab", "kernel", "machines", "pve")):
        return hints.LAB
    asks = "yes" in options and not any(given.get(name) for name in _SKIP_CONFIRMATION)
    if "node" in options and "cancelled" in options:  # `repair` asks only before it repairs a node.
        asks = asks and bool(given.get("node"))
    return stack_choice.choose(changes=True, asks=asks, starts_lab="in_lab" in options and not sys.stdin.isatty())


def _stack_option(choose: Callable[[typer.Context, str], str] | None, default: str = "") -> Any:
    def callback(context: typer.Context, value: str) -> str:
        stack = choose(context, value) if choose else value
        hints.record_stack(stack or "")
        return stack

    text = f"{STACK_HELP} {default}".strip()
    return typer.Option("--stack", "-s", metavar="NAME", help=text, callback=callback, show_default=not default)


DEFAULT_STACK_HELP = (
    "Default: $PROXMOX_SWARM_STACK, else the lab if it is in use, else the only stack that is set up, "
    "else the stack that is selected in Pulumi."
)
#: For a command that does not change the cluster: ``stack: StackOption = DEFAULT_STACK``.
StackOption = Annotated[str, _stack_option(_stack, DEFAULT_STACK_HELP)]
#: For a command that can change the cluster. If the command has a ``yes`` parameter, it must ask unless that is set.
ChangedStackOption = Annotated[str, _stack_option(_changed_stack, DEFAULT_STACK_HELP)]
#: For a command with a default of its own.
NamedStackOption = Annotated[str, _stack_option(None)]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Skip the confirmation.")]
ExcludeOption = Annotated[
    list[str] | None,
    typer.Option("--exclude", metavar="NODE", help="Skip this node, for example while it is offline. Repeatable."),
]
RemoveOption = Annotated[
    list[str] | None,
    typer.Option(
        "--remove",
        metavar="NODE",
        help="Allow the deletion of a protected node or data disk (NODE-data) that is no longer declared. Repeatable.",
    ),
]


def _allow_data_loss(nodes: list[str] | None) -> list[str] | None:
    if nodes:
        from proxmox_swarm.common.run_options import ALLOW_DATA_LOSS

        os.environ[ALLOW_DATA_LOSS] = " ".join([*os.environ.get(ALLOW_DATA_LOSS, "").split(), *nodes])
    return nodes


#: The option reaches the Pulumi program through the same variable that users of plain Pulumi set.
AllowDataLossOption = Annotated[
    list[str] | None,
    typer.Option(
        "--allow-data-loss",
        metavar="NODE",
        help="Allow a rebuild of this node to delete the data of services. Repeatable.",
        callback=_allow_data_loss,
    ),
]
#: The old name of ``--exclude``.
LeaveOption = Annotated[list[str] | None, typer.Option("--leave", metavar="NODE", hidden=True)]
KeyOption = Annotated[
    bool,
    typer.Option("--key-from-stdin", help="Read the unlock key from standard input, not from the stack's outputs."),
]
#: The context settings of commands that pass the options after ``--`` to Pulumi.
PULUMI_OPTIONS = {"allow_extra_args": True}
SERVICE_HELP = "A Docker stack (shop) or a service (shop_db, or just db if that name is unique)."


def say(text: str) -> None:
    """Print a line to standard output."""
    with BOARD.paused():
        typer.echo(text)


def say_stderr(text: str) -> None:
    """Print a line to standard error, for commands whose standard output is data."""
    with BOARD.paused():
        typer.echo(text, err=True)


def ask(question: str) -> str:
    """Prompt for a line. Raises CommandError without a terminal."""
    if not sys.stdin.isatty():
        raise CommandError("confirmation requires a terminal. To skip the confirmation, add --yes")
    with BOARD.paused():
        return str(typer.prompt(question))


def confirmation(stack: str, *, yes: bool) -> Callable[[str], None] | None:
    """Return the prompt that confirms a change, or None in the lab and with ``yes``."""
    if yes or stack == hints.LAB:
        return None
    if not sys.stdin.isatty():
        raise CommandError(
            f"changing stack {stack} requires confirmation in a terminal, or --yes. Nothing was changed; "
            f"`{hints.command(stack, 'plan')}` shows what `up` would do"
        )
    return _confirm


def _confirm(question: str) -> None:
    with BOARD.paused():
        confirmed = typer.confirm(question)
    if not confirmed:
        raise CommandError("not confirmed: no node was changed")


def pulumi_options(context: typer.Context) -> Sequence[str]:
    """Return the options after ``--``, and reject a stray argument before it."""
    if context.args and not context.args[0].startswith("-"):
        raise typer.BadParameter(f"unexpected argument {context.args[0]}; put options for Pulumi after --")
    return context.args


def pairs(given: Sequence[str], option: str, value: str) -> dict[str, str]:
    """Parse NAME=VALUE arguments. The error does not quote an invalid argument, which may be a secret."""
    if not all(re.match(r"\w[\w.-]*=", pair) for pair in given):
        raise typer.BadParameter(f"expected NAME={value}", param_hint=option)
    return dict(pair.split("=", 1) for pair in given)


def key_from_stdin() -> str:
    """Read the unlock key from standard input, which keeps it out of the process list and shell history."""
    return sys.stdin.readline().strip()
