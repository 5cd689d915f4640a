"""Read the settings from the configuration that Pulumi passes to the program."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import pulumi

from proxmox_swarm.components.docker_stacks import command_secrets
from proxmox_swarm.components.docker_stacks.planned import encrypted_env as encrypted_env
from proxmox_swarm.providers.workarounds import all_config
from proxmox_swarm.settings import Settings, SettingsError, from_pulumi_config, includes, reader
from proxmox_swarm.settings.secret_commands import commands_of


def read_settings() -> Settings:
    """Return the settings of the current Pulumi stack, including the values of secrets that come from commands.

    Raises:
        pulumi.RunError: The settings are invalid. The error lists every problem, and Pulumi prints it without a traceback.
    """
    project, stack, base = pulumi.get_project(), pulumi.get_stack(), Path.cwd()
    raw = from_pulumi_config(all_config.values(), project)
    read = partial(reader.read_settings, base / f"Pulumi.{stack}.yaml", project=project, stack=stack, base=base)
    try:
        settings = read(from_pulumi=raw)
        if not (commands := commands_of(settings.secrets)):
            return settings
        # Read the settings again with the values in place of the commands, so that the values are validated too.
        values = {"secrets": command_secrets.values(commands, settings)}
        settings = read(from_pulumi=includes.merge(raw, values))
        return replace(settings, secret_commands={name: str(command) for name, command in commands.items()})
    except SettingsError as error:
        raise pulumi.RunError(str(error)) from None


#: The former name of ``read_settings``.
declared = read_settings
