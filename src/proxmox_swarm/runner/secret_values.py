"""Read the secrets that come from commands once, for all the Pulumi runs of one ``up``."""

from __future__ import annotations

from collections.abc import Callable

from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import secret_commands
from proxmox_swarm.settings.model import Settings


def with_secret_values(stack: Stack, settings: Settings, say: Callable[[str], None]) -> Stack:
    """Run each secret's command, and return the stack with the values for the program. Raises CommandError.

    Running the commands once ensures that the values in the confirmed preview are the ones deployed. It also lets a
    password manager prompt in the terminal.
    """
    commands = secret_commands.commands_of(settings.secrets)
    environment = stack.environment
    if not commands or secret_commands.keeps_values(environment) or secret_commands.VALUES_VARIABLE in environment:
        return stack
    values: dict[str, bytes] = {}
    for name, command in commands.items():
        if str(command) not in values:
            say(f"secret    {name}: running {command.words[0]}")
            with BOARD.paused():
                values[str(command)] = secret_commands.run(name, command, stack.project, environment)
    return stack.with_environment({**environment, **secret_commands.encode_values(values)})
