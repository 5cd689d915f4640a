"""Proxmox VE's replication jobs. They belong to the user: the API token may read them, but not change them."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from proxmox_swarm.proxmox.api.client import Ask


@dataclass(frozen=True)
class Job:
    """A job that copies the disks that one VM owns to the host ``target``. ``options`` are arguments of ``pvesr``."""

    vm_id: int
    number: int
    target: str
    options: tuple[str, ...] = ()

    @property
    def create(self) -> str:
        """The command that creates the job."""
        return shlex.join(["pvesr", "create-local-job", f"{self.vm_id}-{self.number}", self.target, *self.options])

    @property
    def delete(self) -> str:
        """The command that deletes the job and its replicas, in the background."""
        return f"pvesr delete {self.vm_id}-{self.number}"


def jobs(ask: Ask) -> list[Job]:
    """Return all replication jobs. Raises ProxmoxError."""
    return [
        Job(
            int(job["guest"]),
            int(job["id"].partition("-")[2]),
            str(job["target"]),
            tuple(word for key in ("schedule", "rate") if key in job for word in (f"--{key}", str(job[key]))),
        )
        for job in ask("cluster/replication")
    ]
