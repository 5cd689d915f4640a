"""``up`` in the lab: install the tools, build the machine image and start the lab."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

from proxmox_swarm import toolchain
from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.hints import LAB
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.lab import Lab, image, prerequisites
from proxmox_swarm.lab.pve.schema import data as schema_data
from proxmox_swarm.operations.lab.images import fill_registry
from proxmox_swarm.runner.settings_source import is_in_program


def prepare(say: Callable[[str], None]) -> None:
    """Install or build what the lab needs: packages, Pulumi and the machine image."""
    _prepare_tools(say)
    image.ensure(say)


def _prepare_tools(say: Callable[[str], None]) -> None:
    if prerequisites.missing():
        with BOARD.paused() if os.geteuid() else nullcontext():  # sudo may ask for a password
            prerequisites.install(say)
    schema_data.ensure(say)
    toolchain.ensure(say)


def bring_up(
    stack: str,
    project: Path,
    say: Callable[[str], None],
    kernel: str | None = None,
    *,
    machines: str | None = None,
    pve: str | None = None,
) -> None:
    """Prepare a Debian or Ubuntu computer, start the lab and enter its network.

    It is safe to run this again after an interruption. ``kernel``, ``machines`` and ``pve`` are passed to ``Lab.up``.
    """
    if stack == "prod":
        raise CommandError(
            "stack prod cannot run in the lab. For production, run `proxmox-swarm up --stack prod`; see "
            f"{manual.page('install')}"
        )
    lab = Lab()
    with BOARD.phase("lab", "checking the tools and starting the lab"):
        _prepare_tools(say)
        lab.up(say, kernel, machines=machines, pve=pve)
    file = lab.stack_file(project) if stack == LAB else None
    if file:
        say(f"settings  {file.name} replaces Pulumi.{LAB}.yaml, because the lab uses real VMs")
    if is_in_program(project, stack):
        say(
            f"images    add the images of your Docker stacks to the lab's registry: `{hints.lab_program()} images IMAGE`"
        )
    else:
        with BOARD.phase("images", "filling the lab's registry", minor=True):
            fill_registry(lab, stack, project, say, file)
    lab.enter()
