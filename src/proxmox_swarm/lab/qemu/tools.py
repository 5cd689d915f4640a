"""Runs the programs that build the image and the repository."""

import os
import subprocess
from pathlib import Path

from proxmox_swarm.lab.image.build import BuildError
from proxmox_swarm.lab.prerequisites import search_path

TIMEOUT = 900.0


def run(*command: str | Path, stdin: str = "") -> str:
    """Run a program to its end and return its output. Raises `BuildError`."""
    environment = {**os.environ, "PATH": search_path(), "LC_ALL": "C.UTF-8"}
    try:
        done = subprocess.run(
            command, input=stdin, env=environment, capture_output=True, text=True, check=False, timeout=TIMEOUT
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BuildError(f"{command[0]} failed: {error}") from error
    if done.returncode:
        raise BuildError(f"{' '.join(map(str, command))} failed with exit code {done.returncode}:\n{done.stderr}")
    return done.stdout
