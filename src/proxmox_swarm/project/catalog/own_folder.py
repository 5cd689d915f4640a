"""Find the files that ``docker compose`` would read in the folder of a user's own stack."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.compose import env_files
from proxmox_swarm.compose.document import Refused
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.compose.sources import default_files
from proxmox_swarm.project.catalog.files import COMPOSE


def compose_files(folder: Path) -> list[Path]:
    """Return a folder's Compose files in their order. Without any, return the path of the default file."""
    variables: dict[str, str] = {}
    with suppress(OSError, ValueError, Refused, Stop):  # Errors are reported when the stack is read.
        variables = env_files.read([folder / ".env"], report=Report(folder.name))
    listed = variables.get("COMPOSE_FILE", "").split(variables.get("COMPOSE_PATH_SEPARATOR") or ":")
    return [folder / file for file in listed if file] or default_files(folder) or [folder / COMPOSE]


def settings_for(project: Path, name: str) -> dict[str, object]:
    """Return the settings with which a stack is read as ``docker compose`` reads its folder."""
    files = [os.path.relpath(file, project) for file in compose_files(project / "stacks" / name)]
    found: dict[str, object] = {"readAs": "compose"}
    if files != [f"stacks/{name}/{COMPOSE}"]:
        found |= {"files": files} if len(files) > 1 else {"file": files[0]}
    if (project / "stacks" / name / ".env").is_file():
        found["envFile"] = f"stacks/{name}/.env"
    return found
