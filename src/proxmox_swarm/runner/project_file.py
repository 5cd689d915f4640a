"""Whether a stack uses Proxmox VE, and whether ``Pulumi.yaml`` lets it do without."""

from __future__ import annotations

import os
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack_settings import PROJECT, top_level
from proxmox_swarm.settings import SettingsError, edit, includes, read_stack_file

#: An older ``Pulumi.yaml`` declares these without a default, so Pulumi requires them of every stack.
_FOR_VMS = ("proxmox", "networks")


def uses_proxmox(project: Path, stack: str) -> bool:
    """Whether the settings have a ``proxmox`` section. Settings that cannot be read have none."""
    return bool(_whole(project, stack).get("proxmox"))


def has_only_hosts(project: Path, stack: str) -> bool:
    """Whether the settings have a node with an address, and no ``proxmox`` section."""
    whole = _whole(project, stack)
    nodes = found.values() if isinstance(found := whole.get("nodes"), dict) else ()
    return any(isinstance(node, dict) and "address" in node for node in nodes) and not whole.get("proxmox")


def require_optional(project: Path, stack: str) -> None:
    """Raise CommandError if Pulumi would refuse a stack of existing hosts for the sections that only VMs need."""
    if missing := _missing(project, stack):
        raise CommandError(
            f"Pulumi.yaml requires {' and '.join(missing)} of every stack, and stack {stack} has no use for that. "
            f"In Pulumi.yaml, add the line `default: {{}}` below {' and below '.join(f'`{name}:`' for name in missing)}"
        )


def make_optional(project: Path, stack: str) -> bool:
    """Make the change that :func:`require_optional` asks for. Returns whether it was needed. Raises CommandError."""
    if not (missing := _missing(project, stack)):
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


def _missing(project: Path, stack: str) -> list[str]:
    file = project / "Pulumi.yaml"
    config = top_level(file).get("config") if file.exists() else None
    declared = {name: config.get(name) for name in _FOR_VMS} if isinstance(config, dict) else {}
    required = [
        name for name, keys in declared.items() if isinstance(keys, dict) and not {"default", "value"} & {*keys}
    ]
    written = _written(project, stack) if required else {}
    missing = [name for name in required if name not in written]
    return missing if missing and has_only_hosts(project, stack) else []


def _whole(project: Path, stack: str) -> dict[str, object]:
    return includes.read_includes(_written(project, stack), project, os.environ).values


def _written(project: Path, stack: str) -> dict[str, object]:
    try:
        return read_stack_file(project / f"Pulumi.{stack}.yaml", PROJECT)
    except (OSError, SettingsError):  # reported when the settings are used
        return {}
