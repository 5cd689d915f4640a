"""Preview against an empty state. This needs no lab, network or credentials."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import IO, Any

import yaml

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.runner import machines, sessions
from proxmox_swarm.runner.environment import has_proxmox_credentials, pulumi_home
from proxmox_swarm.runner.settings_source import is_in_program
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import file_errors, project_name
from proxmox_swarm.settings.stackfile import ENCRYPTED, read_stack_file
from proxmox_swarm.settings.yaml_values import read_yaml
from proxmox_swarm.toolchain import Toolchain, keep_no_logs


def preview_without_state(
    stack: Stack, tools: Toolchain, options: Sequence[str], output: IO[bytes] | None = None
) -> int:
    """Preview against an empty state and return Pulumi's exit status. ``output`` receives its output.

    The preview uses a temporary backend, passphrase and copy of the stack file, so nothing in the project changes.
    """
    source = stack.project / f"Pulumi.{stack.name}.yaml"
    in_program = is_in_program(stack.project, stack.name)
    if not (source.exists() or in_program):
        raise CommandError(f"the stack file {source.name} does not exist. To write it, see {manual.page('settings')}")
    config = _read_config(source, in_program=in_program) if source.exists() else {}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        home = folder / "home"
        home.mkdir()
        # The program may use other providers. Reuse the installed plugins, and keep any that Pulumi downloads.
        plugins = pulumi_home(stack.environment) / "plugins"
        if os.access(plugins, os.W_OK):
            (home / "plugins").symlink_to(plugins.absolute())
        tools.link_plugins(home)
        keep_no_logs(home)
        (folder / "state").mkdir()
        shutil.copy(stack.project / "Pulumi.yaml", folder)
        # In an empty state Pulumi would import every adopted VM, and the Proxmox VE API may be unreachable.
        run = replace(RunOptions.of(stack.environment), import_machines=False, has_state=False)
        environment = {
            **run.added_to(stack.environment),
            "PULUMI_HOME": str(home),
            "PULUMI_BACKEND_URL": f"file://{folder / 'state'}",
            "PULUMI_CONFIG_PASSPHRASE": secrets.token_urlsafe(24),
        }
        if not has_proxmox_credentials(environment):
            environment.update(machines.PLACEHOLDER_CREDENTIALS)
        copy = _create_stack(Stack(stack.name, folder, environment), config)
        args = ["preview", "--stack", stack.name, "--config-file", str(copy), "--non-interactive", *options]
        return sessions.run(["pulumi", *args], stack.project, environment, stdout=output).returncode


def _read_config(source: Path, *, in_program: bool) -> Any:
    """Return the settings in a stack file, without the encryption salt or key, which only operators can use."""
    with file_errors(source):
        if not in_program:  # validate first: Pulumi's own errors have no line number
            read_stack_file(source, project_name(source.parent))
        content = read_yaml(source)
    return content.get("config") or {} if isinstance(content, dict) else {}


def _create_stack(temporary: Stack, config: Any) -> Path:
    """Create the temporary stack and return its settings file, in which a placeholder replaces each secret."""
    file = temporary.project / f"Pulumi.{temporary.name}.yaml"
    init = ["pulumi", "stack", "init", temporary.name, "--non-interactive"]
    result = sessions.run(init, temporary.project, temporary.environment, **sessions.CAPTURED)
    if result.returncode != 0:
        raise CommandError("could not create the temporary stack for the preview", result.stderr + result.stdout)

    @cache
    def placeholder() -> Any:
        # The placeholder is encrypted, because the program treats a secret differently from plain text.
        temporary.run("config", "set", "--secret", "placeholder:value", ENCRYPTED)
        return yaml.safe_load(file.read_text())["config"]["placeholder:value"]

    config = _replace_secrets(config, placeholder)
    salt = yaml.safe_load(file.read_text()) if file.exists() else {}
    # Write JSON, so that no YAML parser reads a string as a number or a date.
    file.write_text(json.dumps({**salt, "config": config}, indent=2, ensure_ascii=False), encoding="utf-8")
    return file


def _replace_secrets(value: Any, placeholder: Callable[[], Any]) -> Any:
    if isinstance(value, list):
        return [_replace_secrets(entry, placeholder) for entry in value]
    if not isinstance(value, dict):
        return value
    if set(value) == {"secure"}:
        return placeholder()
    return {key: _replace_secrets(entry, placeholder) for key, entry in value.items()}
