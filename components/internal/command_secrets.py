"""Decides, for each secret that comes from a command, between running it and the value of the last ``up``."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components.internal import recorded
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.settings import secret_commands
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.settings.secret_commands import FromCommand
from proxmox_swarm.settings.stackfile import ENCRYPTED
from proxmox_swarm.swarm.objects import secret_text

#: The output of ``Workloads`` that has each command and its value, encrypted.
OUTPUT = "secretCommands"


def values(commands: Mapping[str, FromCommand], settings: Settings) -> dict[str, str]:
    """The value of each secret; in a preview, a placeholder where it is not known. Raises pulumi.RunError.

    A preview runs only commands that an ``up`` has run before, so that a pull request cannot name one of its own.
    """
    printed = secret_commands.handed_over(os.environ)
    preview = pulumi.runtime.is_dry_run()
    deploys = RunOptions.of(os.environ).rules_refuse  # not `drift`, `refresh` and `destroy`
    keep = not deploys or secret_commands.keeps_values(os.environ) or (preview and not has_credentials(settings))
    unread = any(str(command) not in printed for command in commands.values())
    last = _last() if unread and (keep or preview) else {}
    found, kept, unknown = {}, [], []
    for name, command in commands.items():
        line = str(command)
        if line in printed:
            found[name] = secret_text.of_bytes(printed[line])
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
        pulumi.log.warn(f"these secrets were not read, and have the values of the last `up`: {', '.join(kept)}")
    if unknown:
        pulumi.log.warn(
            f"`up` will run a new command for these secrets; until then their values count as changed: {', '.join(unknown)}"
        )
    return found


def outputs(settings: Settings) -> dict[str, Any]:
    """What the state keeps, so that a later run can do without the commands."""
    by_command = {line: settings.typed_secret(name) for name, line in settings.secret_commands.items()}
    return {OUTPUT: pulumi.Output.secret(by_command)} if by_command else {}


def _last() -> Mapping[str, str]:
    """The values of the last ``up``, by command."""
    found: Mapping[str, str] = recorded.read_now().of_workloads.get(OUTPUT) or {}
    return found
