"""Resolve the secrets that come from commands: run the command, or reuse its value from the last ``up``."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base import recorded
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.settings import includes, secret_commands
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.secret_commands import FromCommand
from proxmox_swarm.settings.stackfile import ENCRYPTED
from proxmox_swarm.state.deploy_scope import DeployScope
from proxmox_swarm.swarm.objects import secret_text

#: The encrypted output of ``Workloads`` that maps each command to its value.
OUTPUT = "secretCommands"


def read_with_values(read: Callable[[Mapping[str, object]], Settings], config: Mapping[str, object]) -> Settings:
    """Return the settings that ``read`` makes of ``config``, with the values of the secrets that come from commands."""
    settings = read(config)
    if not (commands := secret_commands.commands_of(settings.secrets)):
        return settings
    # Read the settings again with the values in place of the commands, so that the values are validated too.
    settings = read(includes.merge(config, {"secrets": values(commands, settings)}))
    return replace(settings, secret_commands={name: str(command) for name, command in commands.items()})


def values(commands: Mapping[str, FromCommand], settings: Settings) -> dict[str, str]:
    """Return the value of each secret. A preview gets a placeholder for an unknown value. Raises pulumi.RunError.

    A preview runs only commands that an ``up`` has run before, so that a pull request cannot run its own command.
    """
    if current_run.is_unit_test():
        return dict.fromkeys(commands, ENCRYPTED)
    printed = secret_commands.decode_values(os.environ)
    preview = pulumi.runtime.is_dry_run()
    run = RunOptions.of(os.environ)
    deploys = run.rules_refuse  # False for `drift`, `refresh` and `destroy`.
    unused = commands.keys() - DeployScope.read(run.deploy_scope).secrets if run.deploy_scope else ()
    keep = not deploys or secret_commands.keeps_values(os.environ) or (preview and not has_credentials(settings))
    unread = any(str(command) not in printed for command in commands.values())
    last = _recorded_values() if unread and (keep or preview or unused) else {}
    found, kept, unknown = {}, [], []
    for name, command in commands.items():
        line = str(command)
        if line in printed:
            found[name] = secret_text.of_bytes(printed[line])
        elif name in unused:
            found[name] = last.get(line, ENCRYPTED)
        elif keep and line in last:
            found[name] = last[line]
            kept.append(name)
        elif preview and line not in last:
            found[name] = ENCRYPTED
            unknown.append(f"{name} (`{line}`)")
        else:
            try:
                printed[line] = secret_commands.run(name, command, Path.cwd(), os.environ)
            except CommandError as error:
                raise pulumi.RunError(str(error)) from None
            found[name] = secret_text.of_bytes(printed[line])
    if kept and deploys:
        subject = form(
            kept, "this secret was not read, and keeps its value", "these secrets were not read, and keep their values"
        )
        pulumi.log.warn(f"{subject} from the last `up`: {', '.join(kept)}")
    if unknown:
        pulumi.log.warn(
            f"`up` will run a new command for {form(unknown, 'this secret', 'these secrets')}, so the preview counts "
            f"{form(unknown, 'its value', 'their values')} as changed: {', '.join(unknown)}"
        )
    return found


def outputs(settings: Settings, earlier: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return the outputs that store each command's value in the state, so that a later run can skip the commands."""
    by_command = {line: settings.typed_secret(name) for name, line in settings.secret_commands.items()}
    by_command = {**(earlier or {}), **by_command}
    return {OUTPUT: pulumi.Output.secret(by_command)} if by_command else {}


def _recorded_values() -> Mapping[str, str]:
    """Return the values from the last ``up``, by command."""
    found: Mapping[str, str] = recorded.read_sync().workloads.get(OUTPUT) or {}
    return found
