"""Endpoints for replication jobs (pve-manager, API2/ReplicationConfig.pm and API2/Replication.pm).

The lab has no scheduler. A job runs when it is created and at ``schedule_now``.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, is_in_use, route
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.state import Vm, Volume
from proxmox_swarm.lab.pve.storage import disks
from proxmox_swarm.lab.pve.vms.properties import Drive

#: The seconds until a job that is marked for removal is gone. Proxmox VE's scheduler runs once a minute.
REMOVAL_DELAY = 2.0
Job = dict[str, Any]


@route("GET", "/cluster/replication")
async def index(pve: Pve, call: Call) -> list[Job]:
    """List the replication jobs of the VMs that the caller may audit."""
    return [{k: v for k, v in job.items() if k != "state"} for job in _visible(pve, call)]


@route("GET", "/nodes/{node}/replication")
async def status(pve: Pve, call: Call) -> list[Job]:
    """List the jobs of a host's VMs, each with the result of its last run."""
    here = {vm.vmid for vm in pve.state.vms.values() if vm.node == call.node and call.get("guest") in (None, vm.vmid)}
    jobs = [job for job in await index(pve, call) if job["guest"] in here]
    return [job | pve.state.replication_jobs[job["id"]].get("state", {}) for job in jobs]


@route("POST", "/cluster/replication")
async def create(pve: Pve, call: Call) -> None:
    """Create a replication job."""
    guest, number = map(int, call["id"].split("-"))
    _require_privilege(pve, call)
    if (vm := pve.state.vms.get(guest)) is None:
        raise PveError(f"Guest '{guest}' does not exist.")
    if call["target"] not in pve.faults.members():
        raise PveError(f"Target '{call['target']}' does not exist.")
    if call.get("source", vm.node) != vm.node:
        raise PveError(f"Source '{call['source']}' does not match current node of guest '{guest}' ({vm.node})")
    if call["target"] == vm.node:
        raise PveError("Source and target must not be identical")
    if not _volumes(pve, vm):
        raise PveError("No replicatable volumes found")
    if call["id"] in pve.state.replication_jobs:
        raise PveError(f"replication job '{call['id']}' already exists")
    job = {**call.parameters, "guest": guest, "jobnum": number, "source": vm.node}
    pve.state.replication_jobs[call["id"]] = job
    await _run(pve, job)


@route("POST", "/nodes/{node}/replication/{id}/schedule_now")
async def schedule_now(pve: Pve, call: Call) -> str:
    """Run a replication job."""
    _require_privilege(pve, call)
    if (job := pve.state.replication_jobs.get(call["id"])) is None:
        raise PveError(f"no such replication job '{call['id']}'")
    await _run(pve, job)
    return ""


@route("DELETE", "/cluster/replication/{id}")
async def delete(pve: Pve, call: Call) -> None:
    """Mark a job for removal. With ``force``, delete it immediately and leave its replicas on the target."""
    _require_privilege(pve, call)
    if call.get("force"):
        if call.get("keep"):
            raise parameter_error({"keep": "conflicts with parameter 'force'"})
        pve.state.replication_jobs.pop(call["id"], None)
    elif job := pve.state.replication_jobs.get(call["id"]):
        job["remove_job"] = "local" if call.get("keep") else "full"
        asyncio.get_running_loop().call_later(REMOVAL_DELAY, _remove, pve, job)
    else:
        raise PveError(f"no such job '{call['id']}'")
    pve.state.save()


def _visible(pve: Pve, call: Call) -> list[Job]:
    jobs = pve.state.replication_jobs.values()
    return [job for job in jobs if pve.access.may(call.user, f"/vms/{job['guest']}", ["VM.Audit"])]


def _require_privilege(pve: Pve, call: Call) -> None:
    pve.access.require(call.user, f"/vms/{call['id'].partition('-')[0]}", "VM.Replicate")


def _volumes(pve: Pve, vm: Vm) -> list[Volume]:
    """Return the volumes to replicate. Another VM's disk is silently omitted (QemuConfig::get_replicatable_volumes)."""
    volumes = []
    for key, volid in disks.volume_ids(vm.config).items():
        drive, volume = Drive.parse(str(vm.config[key])), pve.state.volume(vm.node, volid)
        if drive.is_cdrom or drive.options.get("replicate") == "0":
            continue
        if volume and volume.node and volume.vmid == vm.vmid:
            if pve.storages.definition(volume.storage).type != "zfspool":
                raise PveError(f"missing replicate feature on volume '{volid}'")
            volumes.append(volume)
    return volumes


async def _run(pve: Pve, job: Job) -> None:
    previous, now = job.get("state", {"last_sync": 0, "fail_count": 0}), int(time.time())
    try:
        if not (job.get("disable") or job.get("remove_job")):
            await _replicate(pve, job)
            job["state"] = {"last_sync": now, "last_try": now, "fail_count": 0}
    except PveError as error:
        job["state"] = previous | {"last_try": now, "fail_count": previous["fail_count"] + 1, "error": error.message}
    pve.state.save()


async def _replicate(pve: Pve, job: Job) -> None:
    """Copy the volumes to the target (pve-guest-common, Replication.pm, find_common_replication_snapshot)."""
    vm = pve.state.vms[job["guest"]]
    if vm.node == job["target"]:  # the VM has moved (ReplicationState::job_status)
        job["source"], job["target"] = job["target"], job["source"]
    volumes, target = _volumes(pve, vm), job["target"]
    if unrelated := [v.volid for v in volumes if pve.state.volume(target, v.volid) and not v.replicated_by]:
        raise PveError(
            f"No common base snapshot on volume(s) {','.join(unrelated)}\nPlease remove the problematic volume(s) from "
            f"the replication target or delete and re-create the whole job {job['id']}"
        )
    _free_replicas(pve, job)
    for volume in volumes:
        pve.storages.definition(volume.storage, target)
        volume.replicated_by = sorted({*volume.replicated_by, job["id"]})
        replica, saved = (
            replace(volume, node=target, snapshots={}),
            await pve.storages.save(volume, is_in_use(pve, volume)),
        )
        await pve.storages.load(replica, saved)
        pve.storages.discard(saved)
        pve.state.volumes.append(replica)


def _remove(pve: Pve, job: Job) -> None:
    """Finish the removal of a job, which needs its target unless the replicas are kept (Replication::replicate)."""
    if pve.state.replication_jobs.get(job["id"]) is not job:
        return
    if job["remove_job"] == "full":
        if pve.faults.is_down(job["target"]):
            asyncio.get_running_loop().call_later(REMOVAL_DELAY, _remove, pve, job)
            return
        _free_replicas(pve, job)
    for volume in pve.state.volumes:
        volume.replicated_by = [name for name in volume.replicated_by if name != job["id"]]
    del pve.state.replication_jobs[job["id"]]
    pve.state.save()


def _free_replicas(pve: Pve, job: Job) -> None:
    for volume in pve.storages.owned_by(job["target"], job["guest"]):
        if not volume.is_on(pve.state.vms[job["guest"]].node):
            pve.storages.free(volume)
