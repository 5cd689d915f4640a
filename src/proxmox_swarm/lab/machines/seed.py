"""The NoCloud seed: the files of a Proxmox VE cloud-init drive, written to cloud-init's seed directory instead."""

import shutil
from collections.abc import Mapping
from pathlib import Path

from proxmox_swarm.common import atomic

DIRECTORY = Path("var/lib/cloud/seed/nocloud")


def write(root: Path, files: Mapping[str, str]) -> None:
    """Replace the seed in the directory tree at ``root``. If ``files`` is empty, only remove the old seed."""
    directory = root / DIRECTORY
    shutil.rmtree(directory, ignore_errors=True)
    if not files:
        return
    directory.mkdir(parents=True)
    directory.chmod(0o700)
    for name, text in files.items():
        atomic.write(directory / name, text, durable=False)
