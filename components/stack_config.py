"""Read the settings from the configuration that Pulumi passes to the program."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pulumi

from proxmox_swarm.components.docker_stacks import command_secrets
from proxmox_swarm.components.docker_stacks.planned import encrypted_env as encrypted_env
from proxmox_swarm.providers.workarounds import all_config
from proxmox_swarm.settings import Settings, SettingsError, from_pulumi_config, reader


def read_settings() -> Settings:
    """Return the settings of the current Pulumi stack, including the values of secrets that come from commands.

    Raises:
        pulumi.RunError: The settings are invalid. The error lists every problem, and Pulumi prints it without a traceback.
    """
    project, stack, base = pulumi.get_project(), pulumi.get_stack(), Path.cwd()
    raw = from_pulumi_config(all_config.values(), project)
    read = partial(reader.read_settings, base / f"Pulumi.{stack}.yaml", project=project, stack=stack, base=base)
    try:
        return command_secrets.read_with_values(lambda config: read(from_pulumi=config), raw)
    except SettingsError as error:
        raise pulumi.RunError(str(error)) from None


#: The former name of ``read_settings``.
declared = read_settings
