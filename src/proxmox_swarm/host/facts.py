"""Read the facts about a node that the Docker API does not report: disk space, node certificate, dockerd's state."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.common.redact import redact
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection


@dataclass(frozen=True)
class Disk:
    """A file system's size and the space available to non-root users, in bytes. Both are 0 if it is not ``mounted``."""

    path: str
    size: int
    free: int
    mounted: bool = True


@dataclass(frozen=True)
class HostFacts:
    """A node's clock (``now``, in seconds), disks, and node certificate in PEM format ("" if there is none).

    ``dockerd`` is the systemd state of the service: active, inactive, failed (it exited repeatedly at startup), or "" if
    unknown. ``dockerd_said`` is dockerd's last log line if it fails to start.
    """

    now: float
    disks: tuple[Disk, ...]
    certificate: str
    dockerd: str = ""
    dockerd_said: str = ""


@repeatable
def read_facts(conn: Connection, mounts: Sequence[str], *, timeout: float) -> HostFacts:
    """Read the node certificate, dockerd's state, and the disks at ``/``, at Docker's data root and at ``mounts``.

    For each of ``mounts``, also reports whether a disk is mounted there. Works while dockerd is down. Raises HostError.
    """
    result = run_script(conn, "facts", {"mounts": list(mounts)}, what="reading disks and certificate", timeout=timeout)
    disks = tuple(Disk(**disk) for disk in result["disks"])
    return HostFacts(result["now"], disks, result["certificate"] or "", result["dockerd"], redact(result["said"]))
