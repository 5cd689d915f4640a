"""Write the nodes' pinned host keys to the known-hosts file of ``ssh`` and ``docker``."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack import Stack

VARIABLE = "PROXMOX_SWARM_KNOWN_HOSTS"


def known_hosts_file() -> Path:
    """The file that the environment names; else the lab's own inside the lab, and the user's elsewhere."""
    if named := os.environ.get(VARIABLE):
        return Path(named)
    return (
        Path(os.environ[hints.LAB_VARIABLE]) / "known_hosts" if hints.in_lab() else Path.home() / ".ssh" / "known_hosts"
    )


def write_known_hosts(stack: Stack) -> Path:
    """Put the stack's host keys into the known-hosts file, replacing lines of the same addresses. Returns the file."""
    wanted: list[str] = stack.outputs().get("sshKnownHosts", [])
    if not wanted:
        raise CommandError(
            f"stack {stack.name} has no host keys to pin: its last `up` did not end. Run `{hints.up(stack.name)}` again"
        )
    return pin(wanted)


def pin(wanted: Sequence[str]) -> Path:
    """Add lines to the known-hosts file, replacing those of the same addresses. Returns the file."""
    addresses = {entry.split()[0] for entry in wanted}
    file = known_hosts_file()
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    kept = [line for line in (file.read_text().splitlines() if file.exists() else []) if line.split()[:1] != []]
    kept = [line for line in kept if line.split()[0] not in addresses]
    temporary = file.with_name(file.name + ".new")
    temporary.touch(mode=0o600)
    temporary.write_text("".join(f"{line}\n" for line in [*kept, *wanted]))
    temporary.replace(file)
    return file
