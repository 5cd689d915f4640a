"""Get a cluster's settings from where they are declared: the stack file, or the Pulumi program.

For a cluster that is declared in Python, a command that only needs to find the cluster takes the settings of the last
``up`` from the state. A command that compares the settings with the cluster asks the program.
"""

from __future__ import annotations

import json
import os
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner import sessions, settings_source
from proxmox_swarm.runner.backend import has_backend
from proxmox_swarm.runner.environment import has_proxmox_credentials, open_stack, pulumi_home, use_tools
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import project_name, read_settings
from proxmox_swarm.settings import Settings, SettingsError, secret_commands
from proxmox_swarm.settings.record import Record
from proxmox_swarm.state import State


def is_in_program(project: Path, stack: str, state: State | None = None) -> bool:
    """Return whether the cluster is declared in Python. Without ``state``, the state is read if it is needed."""

    def recorded() -> Record | None:
        with suppress(CommandError, OSError):
            return (state or read_state(project, stack)).settings
        return None

    return settings_source.is_in_program(project, stack, recorded)


def require_in_file(project: Path, stack: str, instead: str) -> None:
    """Raise CommandError if nothing would read a change to the stack file. ``instead`` says what to do in the program."""
    if is_in_program(project, stack):
        raise CommandError(
            f"the cluster of stack {stack} is declared in Python, so nothing reads settings from Pulumi.{stack}.yaml. "
            f"Nothing was changed. {instead}, then run `{hints.up(stack)}`"
        )


def last_settings(project: Path, stack: str, state: State | None = None) -> Settings:
    """Return the settings in the stack file, or else those of the last ``up``. Raises CommandError."""
    if not is_in_program(project, stack, state):
        return read_settings(project, stack)
    state = state or read_state(project, stack)
    if record := state.settings:
        return _resolved(record, project, stack)
    if not state.resources:
        raise CommandError(hints.not_up_yet(stack))
    return _ask_program(open_stack(stack, project))  # The first `up` failed, or an earlier version made the last one.


def current_settings(stack: Stack) -> Settings:
    """Return the settings that `up` would apply now. Raises CommandError."""
    return _ask_program(stack) if is_in_program(stack.project, stack.name) else read_settings(stack.project, stack.name)


def read_state(project: Path, stack: str) -> State:
    """Return the state of a stack whose environment is loaded. Raises CommandError."""
    if not has_backend(project, os.environ):
        raise CommandError(
            f"Pulumi has no backend that could have the state of stack {stack}. {hints.after_rename(stack)}"
            "Run `pulumi login`, or set PULUMI_BACKEND_URL"
        )
    return open_stack(stack, project).state()


def _resolved(record: Record, project: Path, stack: str) -> Settings:
    try:
        return replace(record.settings(project=project_name(project), stack=stack), from_file=False)
    except SettingsError as error:
        raise CommandError(
            f"this version cannot read the settings of stack {stack}. Use the version of proxmox-swarm that runs the "
            "Pulumi program",
            str(error),
        ) from None


def _ask_program(stack: Stack) -> Settings:
    """Start a preview in which ``SwarmCluster`` writes its settings to a file, and ends the program."""
    from proxmox_swarm.runner import empty_state, machines  # these load the Proxmox VE API client

    if not (program := settings_source.program_file(stack.project)).exists():
        raise CommandError(
            f"the cluster of stack {stack.name} is declared in Python, but {program} does not exist. If the program is "
            "inline, make this change with the Automation API"
        )
    environment = {**stack.environment, secret_commands.KEEP_VARIABLE: "1"}
    if not has_proxmox_credentials(environment):
        environment |= machines.PLACEHOLDER_CREDENTIALS
    tools = use_tools(environment)
    with (
        tempfile.TemporaryDirectory() as folder,
        tempfile.TemporaryFile() as output,
        BOARD.phase("settings", "reading the Pulumi program", minor=True),
    ):
        answer = Path(folder, "settings.json")
        run = RunOptions(settings_file=str(answer), rules_refuse=False)
        asked, options = Stack(stack.name, stack.project, environment).with_options(run), ["--json", "--refresh=false"]
        if has_backend(asked.project, environment) and asked.exists():
            tools.link_plugins(pulumi_home(environment))
            command = asked.command("preview", *options)
            code = sessions.run(command, asked.project, asked.environment, stdout=output).returncode
        else:
            code = empty_state.preview_without_state(asked, tools, options, output)
        if answer.exists():
            return _resolved(Record.read(answer.read_text()), stack.project, stack.name)
        if code == 0:
            raise CommandError(f"the Pulumi program declares no SwarmCluster for stack {stack.name}")
        output.seek(0)
        raise CommandError(
            f"the Pulumi program failed on stack {stack.name}. Nothing was changed", _errors(output.read())
        )


def _errors(preview: bytes) -> str:
    try:
        return "".join(entry["message"] for entry in json.loads(preview).get("diagnostics") or ())
    except ValueError:
        return preview.decode(errors="replace")
