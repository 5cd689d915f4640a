"""Fill the lab's registry, which is the only registry that the lab's nodes can reach."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from pathlib import Path

from proxmox_swarm.compose.compose import StackSpec, images_of
from proxmox_swarm.lab import Lab, registry
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.runner.stack_settings import read_settings


def fill_registry(lab: Lab, stack: str, project: Path, say: Callable[[str], None], file: Path | None = None) -> None:
    """Push the images of the declared stacks. ``file`` replaces the stack's settings file.

    Raises CommandError for a Compose file that cannot be read, and ImageError.
    """
    _push(lab, read_compose_files(project, read_settings(project, stack, file)).values(), say)


def fill_running_registry(specs: Collection[StackSpec], say: Callable[[str], None]) -> None:
    """Push the images of these stacks if the lab is running. Raises ImageError."""
    if os.geteuid() == 0 and Lab().running():
        _push(Lab(), specs, say)


def _push(lab: Lab, specs: Collection[StackSpec], say: Callable[[str], None]) -> None:
    if not specs:
        return
    unknown = registry.ensure(images_of(specs), lab.paths.registry, say)
    if unknown:
        say(
            f"images    not available in the lab: {', '.join(unknown)}. Services that need such an image will not start"
        )
