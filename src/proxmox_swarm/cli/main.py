"""The ``proxmox-swarm`` command."""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Iterator, Mapping
from typing import Annotated, Any

import typer
from typer.core import TyperGroup

from proxmox_swarm import __version__
from proxmox_swarm.cli import completion, help_format, suggestions
from proxmox_swarm.cli.command_table import COMMANDS, GROUPS
from proxmox_swarm.cli.output import json_output
from proxmox_swarm.cli.stack_choice import NO_STACK, StackNotChosen
from proxmox_swarm.common import hints, interrupts
from proxmox_swarm.common.errors import ReportedError
from proxmox_swarm.common.gc_tuning import tune_gc
from proxmox_swarm.runner.shell import remove_exported


class _Commands(Mapping[str, Any]):
    """The commands by name. A command is imported on first use, because importing all commands takes a second."""

    def __getitem__(self, name: str) -> Any:
        module = importlib.import_module(f"proxmox_swarm.cli.commands.{COMMANDS[name].module}")
        command = typer.main.get_group(module.app).commands[name]
        help_format.apply(command, f"proxmox-swarm {name}")
        if subcommands := getattr(command, "commands", None):
            suggestions.attach(command, name, [word for word, one in subcommands.items() if not one.hidden])
        return _with_completion(command)

    def __iter__(self) -> Iterator[str]:
        return iter(COMMANDS)

    def __len__(self) -> int:
        return len(COMMANDS)


def _with_completion(command: Any) -> Any:
    """Enable name completion for a command and its subcommands, and return the command."""
    completion.attach(command)
    for subcommand in getattr(command, "commands", {}).values():
        _with_completion(subcommand)
    return command


class _Group(TyperGroup):
    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands = _Commands()  # type: ignore[assignment]
        suggestions.attach(self, "", [name for name, entry in COMMANDS.items() if entry.summary])

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except ReportedError as error:
            if json_output.is_requested(ctx):
                json_output.print_error(_exit_status(error), error)
            raise

    def list_commands(self, ctx: Any) -> list[str]:
        return list(COMMANDS)

    def shell_complete(self, ctx: Any, incomplete: str) -> list[Any]:
        from typer._click.shell_completion import CompletionItem

        # Typer's own method imports each command that matches.
        entries = {name: entry for name, entry in COMMANDS.items() if entry.summary and name.startswith(incomplete)}
        commands = [CompletionItem(name, help=entry.summary) for name, entry in entries.items()]
        return [*commands, *super(TyperGroup, self).shell_complete(ctx, incomplete)]

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        width = max(map(len, COMMANDS))
        for title, entries in GROUPS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), entry.summary) for name, entry in entries.items()])


def _exit_status(error: ReportedError) -> int:
    return NO_STACK if isinstance(error, StackNotChosen) else 1


app = typer.Typer(
    cls=_Group,
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    epilog="A Pulumi stack (--stack) is one cluster, such as prod. A Docker stack (the `stacks` command) is an "
    "application that runs on it. `proxmox-swarm COMMAND --help` shows a command's options.",
)


def _version(context: typer.Context, requested: bool) -> None:
    if requested and not context.resilient_parsing:
        typer.echo(f"proxmox-swarm {__version__}")
        raise typer.Exit


@app.callback()
def _group(
    context: typer.Context,
    _: Annotated[bool, typer.Option("--version", callback=_version, help="Show the version.")] = False,
) -> None:
    """Run a Docker Swarm on Proxmox VE, from the VMs to the running services."""
    if context.invoked_subcommand != "env":  # `env` needs the exported variables, to unset them in the shell
        remove_exported(os.environ)


def main() -> None:
    """Run the command. Expected errors are printed without a traceback, unless PROXMOX_SWARM_DEBUG is set."""
    tune_gc()
    hints.record_invocation()
    if completion.is_requested():
        from typer._completion_classes import completion_init

        completion_init()
    try:
        with interrupts.handled():
            app()
    except ReportedError as error:
        if os.environ.get("PROXMOX_SWARM_DEBUG"):
            raise
        typer.echo(f"error: {error}", err=True)
        sys.exit(_exit_status(error))


if __name__ == "__main__":
    main()
