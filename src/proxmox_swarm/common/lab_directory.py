"""The lab's directory, for code that must not import the lab."""

from __future__ import annotations

import os
from pathlib import Path

from proxmox_swarm.common.hints import LAB_VARIABLE

_PROJECT = Path(__file__).resolve().parents[3]


def lab_directory() -> Path:
    """``$PROXMOX_SWARM_LAB``, else ``.lab`` in the clone that this is part of, else in the project that this folder is in."""
    if named := os.environ.get(LAB_VARIABLE):
        return Path(named).absolute()
    here = Path.cwd()
    projects = (folder for folder in (here, *here.parents) if (folder / "Pulumi.yaml").exists())
    return (_PROJECT if (_PROJECT / "Makefile").exists() else next(projects, here)) / ".lab"
