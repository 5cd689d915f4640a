"""Open the settings of the lab's stack for encryption, whether or not the lab is running."""

from __future__ import annotations

import os
from contextlib import AbstractContextManager
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.credentials import ensure_passphrase
from proxmox_swarm.runner.run import local_lock
from proxmox_swarm.runner.stack import Stack


def open_for_encryption(project: Path) -> tuple[Stack, Path]:
    """Return the lab's stack and its stack file, without entering the lab, where the file is read-only.

    Raises CommandError.
    """
    lab = Lab()
    try:
        lab.paths.make()
        ensure_passphrase(lab.paths)
    except PermissionError:
        raise CommandError(f"the lab in {lab.paths.root} belongs to root: use sudo") from None
    environment = {name: value for name, value in os.environ.items() if name != "PULUMI_CONFIG_PASSPHRASE"}
    environment |= {
        "PULUMI_HOME": str(lab.paths.pulumi_home),
        "PULUMI_BACKEND_URL": f"file://{lab.paths.state}?metadata=skip",
        "PULUMI_CONFIG_PASSPHRASE_FILE": str(lab.paths.passphrase),
    }
    return Stack(hints.LAB, project, environment), stack_file(project)


def stack_file(project: Path) -> Path:
    """Return the stack file of the lab's stack. A lab with real VMs uses a different file."""
    try:
        return Lab().stack_file(project) or project / f"Pulumi.{hints.LAB}.yaml"
    except PermissionError:
        raise CommandError(f"the lab in {Lab().paths.root} belongs to root: use sudo") from None


def while_idle(project: Path) -> AbstractContextManager[None]:
    """Keep other runs of the lab's stack out, without entering the lab. Raises CommandError if one is in progress."""
    return local_lock(Lab().paths.root / "run", Stack(hints.LAB, project, {}))
