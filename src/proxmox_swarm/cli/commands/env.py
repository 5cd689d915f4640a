"""The ``env`` command, which prepares a shell to run plain ``pulumi`` on one stack."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

import typer

from proxmox_swarm.cli import stack_choice
from proxmox_swarm.cli.options import DEFAULT_STACK, NamedStackOption, is_stack_named, say, say_stderr
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.context import prepare_pulumi
from proxmox_swarm.runner import shell
from proxmox_swarm.runner.backend import has_state
from proxmox_swarm.runner.declared import is_in_program

app = typer.Typer()

#: `proxmox-swarm up` always refreshes first. Without a refresh, Pulumi would plan against the nodes as of the last run.
REFRESH = {"PULUMI_OPTION_REFRESH": "true"}


@app.command()
def env(context: typer.Context, stack: NamedStackOption = DEFAULT_STACK) -> None:
    """Print the shell code that prepares this shell for plain `pulumi`.

    The code selects the Pulumi stack, exports its credentials and adds Pulumi to the PATH. Pass the output to `eval`:
    it is never written to a terminal.
    """
    named = is_stack_named(context)
    if _is_terminal():
        raise CommandError(
            "`env` prints credentials, so it does not write to a terminal. "
            f'Run `eval "$({hints.program()} env --stack {shlex.quote(stack if named else stack_choice.guess())})"`'
        )
    # Unset the variables first, so that a failure does not leave the previous stack selected.
    say(f"unset {' '.join([shell.EXPORTED, *shell.remove_exported(os.environ)])}")
    say("unset -f pulumi 2>/dev/null || true")
    try:
        stack = stack if named else stack_choice.choose(changes=True)
        lines = _for_lab() if stack == hints.LAB and not hints.in_lab() else _for_stack(stack)
    except BaseException:
        say("false")  # `eval` returns the status of the printed code, not of this process
        raise
    say("\n".join(lines))


def _is_terminal() -> bool:
    return sys.stdout.isatty()


def _for_stack(name: str) -> list[str]:
    before = dict(os.environ)
    if not (Path(f"Pulumi.{name}.yaml").exists() or is_in_program(Path.cwd(), name)):
        raise CommandError(f"there is no Pulumi.{name}.yaml in {Path.cwd()}. Run this in the project's folder")
    stack = prepare_pulumi(name, say_stderr)
    if not has_state(stack):
        first = hints.up(name) if is_in_program(Path.cwd(), name) else hints.command(name, "setup")
        raise CommandError(f"stack {name} has no state yet. Run `{first}` first")
    replaced = {"PATH": stack.environment["PATH"], "PULUMI_STACK": name}
    return shell.exports({**REFRESH, **stack.environment}, before, replaced)


def _for_lab() -> list[str]:
    """Return a shell function that runs `pulumi` in the lab. Variables alone cannot enter the lab's network."""
    variables = [f"{name}={value}" for name, value in {**REFRESH, "PULUMI_STACK": hints.LAB}.items()]
    command = [sys.executable, "-m", "proxmox_swarm.lab.cli", "exec", "--", "env", *variables, "pulumi"]
    return [f'pulumi() {{ {shlex.join(command)} "$@"; }}']
