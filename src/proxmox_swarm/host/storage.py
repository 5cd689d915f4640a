"""Ask a node on which file systems its paths are."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.script import run_script

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection


@dataclass(frozen=True)
class PathFacts:
    """The type of a path's file system, and whether that is the managed data disk. A missing path is empty."""

    file_system: str
    data_disk: bool
    exists: bool
    empty: bool


@repeatable
def read_paths(connection: Connection, paths: Sequence[str], *, timeout: float) -> list[PathFacts]:
    """Return the facts of each path. Works while dockerd is down. Raises HostError."""
    found = run_script(connection, "storage", {"paths": list(paths)}, what="locating data", timeout=timeout)
    return [PathFacts(**entry) for entry in found]
