"""Prepare this process to work on a stack: network, environment, tools and backend."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from proxmox_swarm.common import hints, run_id
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.lab_directory import lab_directory
from proxmox_swarm.providers.workarounds import file_backend
from proxmox_swarm.runner.backend import has_backend, require_backend
from proxmox_swarm.runner.environment import pulumi_home, use_environment, use_tools
from proxmox_swarm.runner.project_file import require_optional
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import project_name, require_within_limits
from proxmox_swarm.runner.virtualenv import require_virtualenv

if TYPE_CHECKING:  # this import loads the Proxmox VE API client, which takes a tenth of a second
    from proxmox_swarm.runner.run import Say


def enter_stack(stack: str) -> None:
    """Load the stack's environment. For the lab's stack, also enter the lab's network."""
    require_within_limits(Path.cwd(), stack)
    if stack == hints.LAB:
        from proxmox_swarm.operations.lab.enter import enter_lab  # production commands do not import the lab

        enter_lab()
    use_environment(stack, os.environ)


def prepare_pulumi(stack: str, say: Say) -> Stack:
    """Enter the stack, and install Pulumi and its plugins if they are missing."""
    enter_stack(stack)
    require_virtualenv(Path.cwd())
    require_optional(Path.cwd(), stack)
    use_tools(os.environ, say, to_run=stack).link_plugins(pulumi_home(os.environ))
    return Stack(stack, Path.cwd(), os.environ)


def prepare_run(stack: str, say: Say, *, set_up: bool = False) -> Stack:
    """Run :func:`prepare_pulumi`, and check that the stack has a backend and a passphrase.

    With ``set_up``, offer to create a missing backend or passphrase. Raises CommandError.
    """
    enter_stack(stack)
    if not hints.in_lab():
        require_backend(stack, Path.cwd(), terminal=sys.stdin.isatty(), set_up=set_up)
    run_id.share(os.environ)
    return prepare_pulumi(stack, say)


def is_only_in_lab(stack: str) -> bool:
    """Return whether the lab has a stack of this name and no other backend is configured."""
    if hints.in_lab() or stack == "prod":
        return False
    use_environment(stack, os.environ)
    with contextlib.suppress(PermissionError, CommandError):  # the lab may belong to root; `up` checks Pulumi.yaml
        state_file = file_backend.checkpoint(lab_directory() / "state", project_name(Path.cwd()), stack)
        return not has_backend(Path.cwd(), os.environ) and state_file.exists()
    return False
