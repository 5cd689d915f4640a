"""The ``proxmox-swarm`` command."""

from __future__ import annotations

import atexit
import gc
import importlib
import os
import sys
from collections.abc import Iterator, Mapping
from typing import Annotated, Any

import typer
from typer.core import TyperGroup

from proxmox_swarm.common import interrupts
from proxmox_swarm.common.errors import ReportedError
from proxmox_swarm.runner.shell import remove_exported

#: The module of each command in ``proxmox_swarm.cli.commands``, in the order of the help.
COMMANDS = {
    "new": "new",
    "setup": "setup",
    "up": "lifecycle",
    "preview": "lifecycle",
    "plan": "plan",
    "drift": "plan",
    "refresh": "lifecycle",
    "destroy": "destroy",
    "status": "status",
    "doctor": "doctor",
    "selftest": "selftest",
    "env": "env",
    "exec": "exec",
    "connect": "nodes",
    "start": "nodes",
    "drain": "nodes",
    "undrain": "nodes",
    "rebalance": "stacks",
    "update": "nodes",
    "stacks": "stacks",
    "backup": "recovery",
    "restore": "recovery",
    "recover": "recovery",
    "unlock": "recovery",
    "forget-host": "recovery",
    "repair": "recovery",
    "state": "state",
    "known-hosts": "nodes",
    "import": "import_swarm",
    "init-ci": "init_ci",
    "down": "lab",
    # Hidden: what `make` runs, and old names.
    "prepare": "lab",
    "converge": "lifecycle",
    "around": "lifecycle",
    "adoption": "import_swarm",
}


class _Commands(Mapping[str, Any]):
    """The commands by name. Each is imported on first use, because importing all takes a second."""

    def __getitem__(self, name: str) -> Any:
        module = importlib.import_module(f"proxmox_swarm.cli.commands.{COMMANDS[name]}")
        return typer.main.get_group(module.app).commands[name]

    def __iter__(self) -> Iterator[str]:
        return iter(COMMANDS)

    def __len__(self) -> int:
        return len(COMMANDS)


class _Group(TyperGroup):
    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands = _Commands()  # type: ignore[assignment]


app = typer.Typer(cls=_Group, no_args_is_help=True, add_completion=False, pretty_exceptions_enable=False, help=__doc__)


def _version(asked: bool) -> None:
    if asked:
        from importlib import metadata

        typer.echo(f"proxmox-swarm {metadata.version('proxmox-swarm')}")
        raise typer.Exit


@app.callback()
def _group(
    context: typer.Context,
    _: Annotated[bool, typer.Option("--version", callback=_version, help="Show the version.")] = False,
) -> None:
    """A Docker Swarm on Proxmox VE, from the virtual machine to the running stack."""
    if context.invoked_subcommand != "env":  # which also has to unset them in the shell
        remove_exported(os.environ)


def main() -> None:
    """Run the command. Expected errors are printed without a traceback, unless PROXMOX_SWARM_DEBUG is set."""
    if sys.platform != "linux":
        sys.exit(
            f"error: proxmox-swarm runs on Linux only, not on {sys.platform}. Use a Linux VM or container; on Windows, WSL 2"
        )
    atexit.register(gc.freeze)  # on its way out Python would search all objects for garbage, for a tenth of a second
    try:
        with interrupts.handled():
            app()
    except ReportedError as error:
        if os.environ.get("PROXMOX_SWARM_DEBUG"):
            raise
        typer.echo(f"error: {error}", err=True)
        sys.exit(1)


if __name__ == "__main__":
    main()
