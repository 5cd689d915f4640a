"""``refresh``: update a stack's state, skipping offline hosts."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.run import Say, lock_stack, refresh_state, say_excluded
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack


def refresh(stack: Stack, say: Say, *, exclude: Sequence[str] = (), options: Sequence[str] = ()) -> int:
    """Run ``pulumi refresh`` without offline hosts and the nodes in ``exclude``. Returns its exit status.

    Cleans up after a killed run first. Raises CommandError, ProxmoxError.
    """
    settings = last_settings(stack.project, stack.name)
    with lock_stack(stack.with_lenient_rules(), say) as run:
        if run is None:
            raise CommandError(hints.not_up_yet(stack.name, "state"))
        excluded = exclusions.find(settings, run.state, exclude=exclude)
        say_excluded(excluded, say)
        return refresh_state(run, settings, excluded, options, shown=True)
