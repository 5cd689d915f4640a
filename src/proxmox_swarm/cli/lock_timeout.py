"""The option ``--lock-timeout`` of ``up`` and ``deploy``."""

from __future__ import annotations

import os
from typing import Annotated

import typer

from proxmox_swarm.common.errors import CommandError

VARIABLE = "PROXMOX_SWARM_LOCK_TIMEOUT"
LockTimeoutOption = Annotated[
    str | None,
    typer.Option(
        "--lock-timeout",
        metavar="DURATION",
        help=f"Wait this long for another run on the stack, such as 90s or 10m. Default: ${VARIABLE}, else no wait.",
    ),
]


def seconds(stack: str, given: str | None) -> int:
    """Return the timeout from the option, the shell or the stack's environment file. Raises CommandError."""
    from proxmox_swarm.runner.environment import use_environment
    from proxmox_swarm.settings.checks.values import duration

    use_environment(stack, environment := dict(os.environ))
    source, text = (VARIABLE, environment.get(VARIABLE) or "0") if given is None else ("--lock-timeout", given)
    try:
        return 0 if text == "0" else duration("0s", "7d", text)
    except ValueError:
        raise CommandError(
            f"{source} is {text!r}, which is not a duration of up to 7 days. Write it with a unit, such as 90s, 10m or 1h"
        ) from None
