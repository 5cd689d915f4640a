"""Endpoints for backup jobs, which never run, and the effect of all jobs on the deletion of a VM."""

from __future__ import annotations

from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, route, split_list
from proxmox_swarm.lab.pve.errors import PveError


@route("GET", "/cluster/backup")
async def backup_jobs(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """List the backup jobs."""
    return [{"id": name, "vmid": ",".join(map(str, ids))} for name, ids in pve.state.backup_jobs.items()]


@route("POST", "/cluster/backup")
async def create_backup_job(pve: Pve, call: Call) -> None:
    """Create a backup job for a list of VMs."""
    if not (call.get("id") and call.get("vmid")):
        raise PveError("the lab supports only backup jobs with an id and a list of VMs", 501)
    pve.state.backup_jobs[call["id"]] = [int(vmid) for vmid in split_list(call["vmid"])]
    pve.state.save()


def require_no_replication(pve: Pve, vmid: int) -> None:
    """Raise PveError if the VM is replicated (pve-guest-common, ``ReplicationConfig::check_for_existing_jobs``)."""
    for name, job in pve.state.replication_jobs.items():
        if job["guest"] == vmid:
            raise PveError(f"There is a replication job '{name}' for guest '{vmid}' - Please remove that first.")


def purge(pve: Pve, vmid: int) -> None:
    """Remove a VM from all jobs. A backup job without VMs is deleted (``VZDump::Plugin::remove_vmid_from_job``)."""
    state = pve.state
    state.replication_jobs = {name: job for name, job in state.replication_jobs.items() if job["guest"] != vmid}
    remaining = {name: [other for other in ids if other != vmid] for name, ids in state.backup_jobs.items()}
    state.backup_jobs = {name: ids for name, ids in remaining.items() if ids}
