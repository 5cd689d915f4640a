"""Read a stack's settings from its stack file, without running Pulumi."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.settings import Settings, SettingsError, reader
from proxmox_swarm.settings.yaml_file import Unreadable
from proxmox_swarm.settings.yaml_values import read_yaml

#: The name of the project that `new` writes. It applies to a stack file that has no project yet.
DEFAULT_PROJECT = "swarm"


def read_settings(project: Path, stack: str, file: Path | None = None) -> Settings:
    """Return the settings in ``Pulumi.<stack>.yaml``, or in ``file``. Raises CommandError listing every problem."""
    file = file or project / f"Pulumi.{stack}.yaml"
    if not file.exists():
        hint = f"To write it, see {manual.page('settings')}"
        if (project / "stacks" / stack).is_dir():
            hint = f"--stack selects a cluster. Give the Docker stack {stack} as an argument, without --stack"
        raise CommandError(f"the stack file {file.name} does not exist in {project}. {hint}")
    with file_errors(file):
        return reader.read_settings(file, project=project_name(project), stack=stack, base=project)


def require_within_limits(project: Path, stack: str) -> None:
    """Raise CommandError if the settings exceed a limit. Call this before Pulumi reads them."""
    file = project / f"Pulumi.{stack}.yaml"
    if file.exists():
        with file_errors(file):
            reader.check_limits(file, project=project_name(project), stack=stack, base=project)


def top_level(file: Path) -> dict[str, Any]:
    """Return the top-level keys of a Pulumi project or stack file, such as ``backend``. Raises CommandError."""
    with file_errors(file):
        content = read_yaml(file)
    return content if isinstance(content, dict) else {}


def key_fields(file: Path) -> dict[str, str]:
    """Return the top-level keys of a stack file that describe how its values are encrypted. A new file has none."""
    return {
        k: value for k, value in top_level(file).items() if k in ("secretsprovider", "encryptedkey", "encryptionsalt")
    }


def project_name(project: Path) -> str:
    """Return the name of the Pulumi project in the folder ``project``. Raises CommandError."""
    file = project / "Pulumi.yaml"
    if not (name := top_level(file).get("name") if file.exists() else DEFAULT_PROJECT):
        raise CommandError(f"{file} has no `name` key. Add the name of the Pulumi project")
    return str(name)


@contextmanager
def file_errors(file: Path) -> Iterator[None]:
    """Turn the errors of reading a stack's file into a CommandError."""
    try:
        yield
    except OSError as error:
        raise CommandError(f"{file.name} cannot be read: {error.strerror}") from None
    except Unreadable as error:
        raise CommandError(f"{file.name}, {error}") from None
    except SettingsError as error:
        raise CommandError(f"{file.name} has invalid settings", str(error)) from None
