"""Download a remote state while a command loads its modules. This module must not import the settings' schema."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend_url
from proxmox_swarm.runner.background import Background
from proxmox_swarm.runner.environment import use_environment, use_tools


@contextlib.contextmanager
def exporting_ahead(name: str) -> Iterator[Background | None]:
    """Export the stack during the block. Yields None for a file backend, or if the export cannot start yet."""
    export = None
    with contextlib.suppress(CommandError, OSError):  # The command itself reports what is missing.
        if name != hints.LAB:
            use_environment(name, environment := dict(os.environ))
            if (url := backend_url.configured(Path.cwd(), environment)) and not url.startswith("file://"):
                use_tools(environment)
                command = ["pulumi", "stack", "export", "--stack", name, "--non-interactive"]
                export = Background(command, Path.cwd(), environment)
    try:
        yield export
    finally:
        if export is not None:
            export.close()
