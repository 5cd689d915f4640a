"""``down``: destroy the lab's stack and stop the lab."""

from __future__ import annotations

import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.hints import LAB
from proxmox_swarm.common.marker import marker_of
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.lab import Lab
from proxmox_swarm.operations.lab.enter import run_inside
from proxmox_swarm.runner.stack_settings import project_name

#: The return codes of a command after Ctrl-C and after SIGTERM.
INTERRUPTED = (128 + signal.SIGINT, -signal.SIGTERM)


def down(lab: Lab, stack: str, project: Path, say: Callable[[str], None]) -> None:
    """Destroy stack ``lab`` and stop the lab. Raises CommandError for another stack, or if the lab has other VMs."""
    if stack != LAB:
        raise CommandError(
            f"`down` works only on stack `{LAB}`, not on `{stack}`. "
            f"To destroy that stack, run `proxmox-swarm destroy --stack {stack}`"
        )
    if not lab.paths.state.exists():
        say("lab       does not exist; nothing to do")
        return
    with BOARD.phase("lab", "starting the lab", minor=True):
        lab.up(say)  # `destroy` needs the lab's API; this does nothing if the lab is running
    machines = lab.status()["machines"]
    prefix = marker_of(project_name(project), "")
    others = sorted({tag for machine in machines for tag in _markers(machine, prefix)} - {prefix + LAB})
    if others:
        raise CommandError(
            f"other stacks still have VMs in the lab: {', '.join(others)}. Destroy those stacks first: "
            f"`lab exec -- proxmox-swarm destroy --stack {others[0].removeprefix(prefix)}`"
        )
    unmanaged = [f"{machine['vmid']} '{machine['name']}'" for machine in machines if not _markers(machine, prefix)]
    if unmanaged:
        raise CommandError(
            f"the lab has VMs that belong to no stack of this project: {', '.join(unmanaged)}. Remove them first, or run "
            "`lab down --purge`, which deletes the lab and everything in it"
        )
    with BOARD.paused():  # `destroy` shows its own steps
        code = run_inside(lab, ["proxmox-swarm", "destroy", "--stack", LAB, "--confirm", LAB, "--for-down"], project)
    if code in INTERRUPTED:  # `destroy` has already printed the next step
        raise SystemExit(code if code > 0 else 128 - code)
    if code != 0:
        raise CommandError("the stack was not destroyed, so the lab is left running; see above")
    with BOARD.phase("lab", "stopping the lab"):
        lab.down()
    say("lab       down; nothing is left running or mounted")


def _markers(machine: dict[str, Any], prefix: str) -> list[str]:
    return [tag for tag in (machine["tags"] or "").split(";") if tag.startswith(prefix)]
