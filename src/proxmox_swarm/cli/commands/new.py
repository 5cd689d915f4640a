"""The ``new`` command, which creates a project."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import say
from proxmox_swarm.project import new_project

app = typer.Typer()


@app.command()
def new(folder: Annotated[Path, typer.Argument(help="Made where it is not there yet.")] = Path()) -> None:
    """Write a project of your own: Pulumi's files, a small cluster for the lab, a first stack."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in new_project.write(folder):
        say(f"written  {folder / name}")
    first = "" if folder == Path() else f"cd {folder}; "
    say(
        f"next: `{first}sudo .venv/bin/proxmox-swarm up` in the lab; `.venv/bin/proxmox-swarm setup` for your own hosts"
    )
