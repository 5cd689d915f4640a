"""``refresh``: what is there read into a stack's state, around what is away."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.run import Say, begin, refresh_state, say_excluded
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings


def refresh(stack: Stack, say: Say, *, exclude: Sequence[str] = (), options: Sequence[str] = ()) -> int:
    """Run ``pulumi refresh`` with further ``options``, but for what is away and nodes to ``exclude``; its exit status.

    What a killed run left is cleared first. Raises CommandError, ProxmoxError.
    """
    settings = read_settings(stack.project, stack.name)
    with begin(stack.with_lenient_rules(), say) as run:
        if run is None:
            raise CommandError(f"stack {stack.name} has no state yet. Run `{hints.up(stack.name)}` first")
        excluded = exclusions.find(settings, run.state, exclude=exclude)
        say_excluded(excluded, say)
        return refresh_state(run, settings, excluded, options, shown=True)
