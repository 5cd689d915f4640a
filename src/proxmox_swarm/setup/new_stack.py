"""What the stack files of ``setup`` and ``hosts add`` have in common."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.settings import edit

#: The comment of the key in Pulumi.prod.yaml as it comes: whoever has it has not made the file theirs.
EXAMPLE = "replace by yours"


def has_own_settings(file: Path) -> bool:
    """Whether a stack's file exists and is not the example."""
    return file.exists() and EXAMPLE.encode() not in file.read_bytes()


def first_stacks() -> list[str]:
    """The Docker stack that `new` wrote, if it is still there."""
    return ["web"] if Path("stacks/web/compose.yaml").exists() else []


def closing_lines(address_pool: str, stacks: Sequence[str]) -> list[str]:
    """The sections ``cluster`` and ``stacks``, which end the file."""
    return [
        "  swarm:cluster:",
        f"    addressPool: {address_pool} # of overlay networks: a range that no LAN uses; fixed by the first `up`",
        "    keepOldVersions: 1 # of each secret and config, for `stacks rollback`",
        f"  swarm:stacks:{'' if stacks else ' {}'} # what runs in the swarm: `proxmox-swarm stacks add`, "
        + manual.page("stacks"),
        *(f"    {edit.flow(name)}: {{}}" for name in stacks),
        "",
    ]
