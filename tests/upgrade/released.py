"""The released revision, as somebody has it who has not pulled since: its files, and an environment made by itself."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryFile

#: People have settings, state, scripts and programs made for these, oldest first.
RELEASES = ("7ecccf1", "eb5a9b3", "be4050ab")
#: These have the faulty `storage_dump`, and a lab that can only emulate Proxmox VE 8.4.
EARLY = RELEASES[:2]
#: The one that ``record/`` is from.
REVISION = RELEASES[0]
ROOT = Path(__file__).parents[2]
RECORD = Path(__file__).with_name("record")


class Unavailable(Exception):
    """The released revision is not in this clone."""


def unpack(folder: Path, revision: str = REVISION) -> Path:
    """Put the released files into a folder. Raises Unavailable where the clone does not reach back that far."""
    known = ["git", "cat-file", "-e", f"{revision}^{{commit}}"]
    if subprocess.run(known, cwd=ROOT, capture_output=True, check=False).returncode != 0:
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
    """What commands of a project are started with: nothing of this one's own shell, but for what this machine lacks."""
    ours = ("PULUMI", "PROXMOX", "DOCKER", "SSL_", "REQUESTS_", "PYTHON", "VIRTUAL_ENV", "MAKE", "MFLAGS")
    lacking = ("PROXMOX_SWARM_DEBIAN_", "PROXMOX_SWARM_DOCKER_CLI", "PROXMOX_SWARM_LAB_ENGINE")
    kept: Mapping[str, str] = {
        name: value for name, value in os.environ.items() if name.startswith(lacking) or not name.startswith(ours)
    }
    path = [entry for entry in kept["PATH"].split(os.pathsep) if not entry.endswith(".venv/bin")]
    found = {**kept, "PATH": os.pathsep.join([str(project / ".venv" / "bin"), *path])}
    return found if lab is None else {**found, "PROXMOX_SWARM_LAB": str(lab)}


def printed(project: Path, *argv: str, lab: Path | None = None) -> str:
    """What a command prints in a project's folder."""
    done = subprocess.run(argv, cwd=project, env=environment(project, lab), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(argv)} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}")
    return done.stdout
