"""Check whether a stack uses Proxmox VE, and whether ``Pulumi.yaml`` allows a stack that does not."""

from __future__ import annotations

import os
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.settings_source import is_in_program
from proxmox_swarm.runner.stack_settings import project_name, top_level
from proxmox_swarm.settings import SettingsError, edit, includes, read_stack_file

#: An older ``Pulumi.yaml`` declares these sections without a default, so Pulumi requires them in every stack file.
_VM_SECTIONS = ("proxmox", "networks")


def uses_proxmox(project: Path, stack: str) -> bool:
    """Return whether the stack file has a ``proxmox`` section that can be read, or the program may declare one."""
    return bool(_settings_with_includes(project, stack).get("proxmox")) or is_in_program(project, stack)


def has_only_hosts(project: Path, stack: str) -> bool:
    """Return whether the settings declare an existing host (a node with an address) and no ``proxmox`` section."""
    settings = _settings_with_includes(project, stack)
    nodes = found.values() if isinstance(found := settings.get("nodes"), dict) else ()
    return any(isinstance(node, dict) and "address" in node for node in nodes) and not settings.get("proxmox")


def require_optional(project: Path, stack: str) -> None:
    """Raise CommandError if Pulumi would reject a stack of existing hosts because it lacks the sections for VMs."""
    if missing := _missing_sections(project, stack):
        raise CommandError(
            f"Pulumi.yaml requires {' and '.join(missing)} in every stack file, but stack {stack} has no VMs. "
            f"In Pulumi.yaml, add the line `default: {{}}` below {' and below '.join(f'`{name}:`' for name in missing)}"
        )


def make_optional(project: Path, stack: str) -> bool:
    """Make the VM sections optional in ``Pulumi.yaml``, and return whether that was needed. Raises CommandError."""
    if not (missing := _missing_sections(project, stack)):
        return False
    file = project / "Pulumi.yaml"
    try:
        text = edit.read(file)
        for name in missing:
            text = edit.with_value(text, ("config", name, "default"), {})
        edit.write(file, text)
    except (OSError, edit.NotEditable):
        require_optional(project, stack)
    return True


def _missing_sections(project: Path, stack: str) -> list[str]:
    file = project / "Pulumi.yaml"
    config = top_level(file).get("config") if file.exists() else None
    declared = {name: config.get(name) for name in _VM_SECTIONS} if isinstance(config, dict) else {}
    required = [
        name for name, keys in declared.items() if isinstance(keys, dict) and not {"default", "value"} & {*keys}
    ]
    written = _stack_file_settings(project, stack) if required else {}
    missing = [name for name in required if name not in written]
    return missing if missing and has_only_hosts(project, stack) else []


def _settings_with_includes(project: Path, stack: str) -> dict[str, object]:
    return includes.read_includes(_stack_file_settings(project, stack), project, os.environ).values


def _stack_file_settings(project: Path, stack: str) -> dict[str, object]:
    try:
        return read_stack_file(project / f"Pulumi.{stack}.yaml", project_name(project))
    except (OSError, SettingsError, CommandError):  # reported when the settings are used
        return {}
