"""``repair``: clean up after a killed run, as ``up`` does at its start.

This is for users of plain Pulumi, and for Pulumi Cloud, where the user must confirm that the killed run has ended.
"""

from __future__ import annotations

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.run import Say, lock_stack, refresh_state, say_excluded
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack


def repair(stack: Stack, say: Say, *, cancelled: bool) -> None:
    """Release a dead run's lock, stop its processes, remove unfinished VMs and clear pending operations.

    Nothing is changed while the process that owns the lock is running. Pulumi Cloud does not show that process, so the user
    must run ``pulumi cancel`` and set ``cancelled``. It is safe to run this again after an interruption. Raises
    CommandError, ProxmoxError.
    """
    if stack.name == hints.LAB:
        raise CommandError(f"the lab needs no `repair`: `{hints.up(stack.name)}` cleans up automatically")
    settings = last_settings(stack.project, stack.name)
    with lock_stack(stack, say, cancelled=cancelled) as run:
        if run is None:
            raise CommandError(f"there is no stack {stack.name} in {stack.backend()}: check PULUMI_BACKEND_URL")
        excluded = exclusions.find(settings, run.state, declared=False)
        say_excluded(excluded, say)
        refresh_state(run, settings, excluded)
    say(f"next: {hints.up(stack.name)}")
