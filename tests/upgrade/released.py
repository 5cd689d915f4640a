"""Unpack a released revision and run commands in its own environment."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryFile

#: The releases that users have settings, state, scripts and programs for, oldest first.
RELEASES = ("7ecccf1", "eb5a9b3", "be4050ab", "2c39fd64", "d78f08f4")
#: These have the faulty `storage_dump`, and a lab that can only emulate Proxmox VE 8.4.
EARLY = RELEASES[:2]
#: In these, nodes have no name label and data has no home. The upgrade adds both.
WITHOUT_HOMES = RELEASES[:3]
#: The release that ``record/`` was recorded from.
REVISION = RELEASES[0]
ROOT = Path(__file__).parents[2]
RECORD = Path(__file__).with_name("record")


class Unavailable(Exception):
    """The released revision is not in this clone."""


def unpack(folder: Path, revision: str = REVISION) -> Path:
    """Extract the released files into a folder. Raises Unavailable if the clone lacks the commit."""
    check_commit = ["git", "cat-file", "-e", f"{revision}^{{commit}}"]
    if subprocess.run(check_commit, cwd=ROOT, capture_output=True, check=False).returncode != 0:
        raise Unavailable(
            f"commit {revision} is not in this clone: it is shallow, or no clone. Run `git fetch --unshallow` and try again"
        )
    folder.mkdir(parents=True, exist_ok=True)
    with TemporaryFile() as archive:
        subprocess.run(["git", "archive", revision], cwd=ROOT, stdout=archive, check=True)
        archive.seek(0)
        subprocess.run(["tar", "-x", "-C", folder], stdin=archive, check=True)
    return folder


def environment(project: Path, lab: Path | None = None) -> dict[str, str]:
    """Return the environment for a project's commands, without tool variables except this machine's overrides."""
    removed_prefixes = ("PULUMI", "PROXMOX", "DOCKER", "SSL_", "REQUESTS_", "PYTHON", "VIRTUAL_ENV", "MAKE", "MFLAGS")
    kept_prefixes = ("PROXMOX_SWARM_DEBIAN_", "PROXMOX_SWARM_DOCKER_CLI", "PROXMOX_SWARM_LAB_ENGINE")
    kept: Mapping[str, str] = {
        name: value
        for name, value in os.environ.items()
        if name.startswith(kept_prefixes) or not name.startswith(removed_prefixes)
    }
    path = [entry for entry in kept["PATH"].split(os.pathsep) if not entry.endswith(".venv/bin")]
    found = {**kept, "PATH": os.pathsep.join([str(project / ".venv" / "bin"), *path])}
    return found if lab is None else {**found, "PROXMOX_SWARM_LAB": str(lab)}


def output_of(project: Path, *argv: str, lab: Path | None = None) -> str:
    """Run a command in a project's folder and return its standard output."""
    done = subprocess.run(argv, cwd=project, env=environment(project, lab), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(argv)} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}")
    return done.stdout
