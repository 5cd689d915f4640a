"""``repair``: clean up after a killed run, as ``up`` does at its start.

For those who run plain Pulumi, and for Pulumi Cloud, where a person has to say that the killed run is dead.
"""

from __future__ import annotations

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.run import Say, lock_stack, refresh_state, say_excluded
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings


def repair(stack: Stack, say: Say, *, cancelled: bool) -> None:
    """Release a dead run's lock, stop its processes, remove unfinished VMs and clear pending operations.

    Nothing is touched while the lock's owner lives. In Pulumi Cloud that cannot be seen: a person has to say that it does
    not, by ``pulumi cancel`` and ``cancelled``. Can be run again after a kill at any point. Raises CommandError,
    ProxmoxError.
    """
    if stack.name == hints.LAB:
        raise CommandError("`make up` does this by itself for the lab")
    settings = read_settings(stack.project, stack.name)
    with lock_stack(stack, say, cancelled=cancelled) as run:
        if run is None:
            raise CommandError(f"there is no stack {stack.name} in {stack.backend()}: check PULUMI_BACKEND_URL")
        excluded = exclusions.find(settings, run.state, declared=False)
        say_excluded(excluded, say)
        refresh_state(run, settings, excluded)
    say(f"next: {hints.up(stack.name)}")
