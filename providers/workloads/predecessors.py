"""The ``predecessors`` input of services and networks: the objects that must release a port, data or a subnet first.

The input describes one run, so it is neither compared nor recorded in the outputs.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from pulumi.dynamic import CheckFailure

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Props, say

KEY = "predecessors"


def objections(name: str, others: Mapping[str, object]) -> list[CheckFailure]:
    """Return a failure if a run with ``--target`` would change other resources, which that option promises not to do."""
    from proxmox_swarm.common.run_options import RunOptions

    # `deploy` looks for predecessors only among its targets.
    if not others or provider_run.current.declared.is_whole_run() or RunOptions.of(os.environ).deploy_scope:
        return []
    reason = f"{name} takes over from {', '.join(sorted(others))}, which --target cannot do. Run `up` without --target."
    return [CheckFailure("", reason)]


def without_predecessors(props: Props) -> dict[str, Any]:
    """Return the properties to record: all except ``predecessors``."""
    return {key: value for key, value in props.items() if key != KEY}


def report(text: str) -> None:
    """Print a line that ``proxmox-swarm up`` shows too."""
    say("swarm", text)
