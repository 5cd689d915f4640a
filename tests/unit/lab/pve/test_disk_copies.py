"""The effect of backups, snapshots, reassignment and replication on a node (4200) that uses a holder VM's disk (4700)."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.unit.lab.pve.support import Api, Cluster

QEMU = "nodes/pve01/qemu"
NODE, HOLDER = f"{QEMU}/4200", f"{QEMU}/4700"
DATA = "tank:vm-4700-disk-0"
JOB = {"id": "4200-0", "target": "pve03", "type": "local"}
REASSIGN = {"disk": "scsi1", "target__vmid": 4700, "target__disk": "scsi0"}


def disk(api: Api, volid: str = DATA) -> Path:
    volume = api.pve.state.volume("pve01", volid)
    assert volume is not None
    return api.pve.storages.volume_path(volume)


async def create_node(api: Api) -> None:
    assert await api.create(4200, datastore="tank", scsi1=f"{DATA},serial=data-4700") == "OK"


async def create(api: Api) -> None:
    await api.download()
    assert await api.task("POST", QEMU, vmid=4700, scsi0="tank:1,backup=0") == "OK"
    await create_node(api)
    disk(api).write_text("first")


async def back_up(api: Api, vmid: int) -> str:
    assert (await api.call("POST", "storage", storage="backups", type="nfs", content="backup")).status == 200
    assert await api.task("POST", "nodes/pve01/vzdump", vmid=vmid, storage="backups") == "OK"
    return (await api.get("nodes/pve01/storage/backups/content"))[0]["volid"]


async def replicas(api: Api) -> list[str]:
    return [row["volid"] for row in await api.get("nodes/pve03/storage/tank/content")]


def test_a_restored_node_owns_its_data_disk_until_it_is_reassigned(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await create(api)
        (disk(api, "tank:vm-4200-disk-0") / "file").write_text("boot")
        archive = await back_up(api, 4200)
        disk(api).write_text("second")
        assert "already exists" in (await api.call("POST", QEMU, vmid=4200, archive=archive)).reason
        assert await api.task("POST", QEMU, vmid=4200, archive=archive, force=1, start=1) == "OK"
        assert (await api.get(f"{NODE}/config"))["scsi1"] == "tank:vm-4200-disk-1,serial=data-4700,size=1G"
        assert (disk(api, "tank:vm-4200-disk-0") / "file").read_text() == "boot"

        assert "already in use" in (await api.call("POST", f"{NODE}/move_disk", **REASSIGN)).reason
        await api.call("PUT", f"{HOLDER}/config", delete="scsi0")
        assert "source VM is running" in (await api.call("POST", f"{NODE}/move_disk", **REASSIGN)).reason
        await api.task("POST", f"{NODE}/status/stop")
        await api.task("POST", f"{NODE}/snapshot", snapname="before")
        assert "used by a snapshot" in (await api.call("POST", f"{NODE}/move_disk", **REASSIGN)).reason
        await api.task("DELETE", f"{NODE}/snapshot/before")
        assert await api.task("POST", f"{NODE}/move_disk", **REASSIGN) == "OK"

        holder = await api.get(f"{HOLDER}/config")
        assert (holder["scsi0"], holder["unused0"]) == ("tank:vm-4700-disk-1,serial=data-4700,size=1G", DATA)
        assert "scsi1" not in await api.get(f"{NODE}/config")
        assert (disk(api, "tank:vm-4700-disk-1").read_text(), disk(api).read_text()) == ("first", "second")

    cluster.run(scenario)


def test_a_restored_holder_lists_its_disk_as_unused_until_it_is_attached(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await create(api)
        assert await api.task("POST", QEMU, vmid=4700, archive=await back_up(api, 4700), force=1) == "OK"
        config = await api.get(f"{HOLDER}/config")
        assert "scsi0" not in config and config["unused0"] == DATA
        assert config["description"] == f"scsi0: {DATA},backup=0,size=1G"
        await api.call("PUT", f"{HOLDER}/config", scsi0=DATA)
        assert "unused0" not in await api.get(f"{HOLDER}/config")
        assert disk(api).read_text() == "first"

    cluster.run(scenario)


def test_a_snapshot_covers_the_holders_disk_and_outlives_the_node(cluster: Cluster) -> None:
    async def before_restart(api: Api) -> None:
        await create(api)
        assert await api.task("POST", f"{NODE}/snapshot", snapname="before") == "OK"
        disk(api).write_text("second")

    async def scenario(api: Api) -> None:
        assert [row["name"] for row in await api.get(f"{NODE}/snapshot")] == ["before", "current"]
        assert await api.task("POST", f"{NODE}/snapshot/before/rollback") == "OK"
        assert disk(api).read_text() == "first"
        assert await api.task("DELETE", NODE) == "OK"
        await create_node(api)
        assert [row["name"] for row in await api.get(f"{NODE}/snapshot")] == ["current"]
        assert "already exists" in await api.task("POST", f"{NODE}/snapshot", snapname="before")

    cluster.run(before_restart)
    cluster.run(scenario)


def test_only_the_owner_keeps_a_detached_disk_and_can_delete_it(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await create(api)
        await api.call("PUT", f"{NODE}/config", delete="scsi1")
        assert not {"scsi1", "unused0"} & set(await api.get(f"{NODE}/config"))
        await api.task("POST", f"{HOLDER}/snapshot", snapname="before")
        await api.call("PUT", f"{HOLDER}/config", delete="scsi0")
        assert "still in use" in (await api.call("PUT", f"{HOLDER}/config", delete="unused0")).reason
        await api.task("DELETE", f"{HOLDER}/snapshot/before")
        await api.call("PUT", f"{HOLDER}/config", delete="unused0")
        assert api.pve.state.volume("pve01", DATA) is None

    cluster.run(scenario)


def test_a_purged_job_leaves_a_replica_that_fails_the_next_job(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("proxmox_swarm.lab.pve.endpoints.replication.REMOVAL_DELAY", 0)

    async def scenario(api: Api) -> None:
        await create(api)
        await api.call("POST", "cluster/replication", **JOB)
        assert await replicas(api) == ["tank:vm-4200-disk-0"]  # without the holder's disk
        assert await api.task("DELETE", NODE, purge=1) == "OK"
        await create_node(api)
        await api.call("POST", "cluster/replication", **JOB)
        assert "No common base snapshot" in (await api.get("nodes/pve01/replication"))[0]["error"]

        await api.call("DELETE", "cluster/replication/4200-0")
        await asyncio.sleep(0.01)
        assert await api.get("cluster/replication") == await replicas(api) == []
        await api.call("POST", "cluster/replication", **JOB)
        assert (await api.call("POST", "nodes/pve01/replication/4200-0/schedule_now")).status == 200
        assert (await api.get("nodes/pve01/replication"))[0]["fail_count"] == 0

    cluster.run(scenario)


def test_each_operation_requires_its_privilege(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await create(api)
        archive = await back_up(api, 4200)
        await api.call("POST", "access/roles", roleid="Disks", privs="VM.Config.Disk")
        await api.call("POST", "access/users", userid="user@pve")
        await api.call("PUT", "access/acl", path="/vms/4200", roles="Disks", users="user@pve")
        token = (await api.call("POST", "access/users/user@pve/token/test", privsep=0)).data
        api.headers = {"Authorization": f"PVEAPIToken={token['full-tokenid']}={token['value']}"}
        for path, parameters, privilege in [
            ("nodes/pve01/vzdump", {"vmid": 4200}, "VM.Backup"),
            (QEMU, {"vmid": 4200, "archive": archive, "force": 1}, "VM.Allocate"),
            (f"{NODE}/snapshot", {"snapname": "before"}, "VM.Snapshot"),
            (f"{NODE}/move_disk", REASSIGN, "/vms/4700, VM.Config.Disk"),
            ("cluster/replication", JOB, "VM.Replicate"),
        ]:
            response = await api.call("POST", path, **parameters)
            assert response.status == 403 and privilege in response.reason

    cluster.run(scenario)


def test_responses_match_those_recorded_from_proxmox_ve_9_2(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await create(api)
        archive = await back_up(api, 4700)
        (row,) = await api.get("nodes/pve01/storage/backups/content", vmid=4700)
        assert (row["volid"], row["subtype"]) == (archive, "qemu")

        await api.call("PUT", f"{HOLDER}/config", boot="order=scsi0")
        await api.call("PUT", f"{HOLDER}/config", delete="scsi0")
        assert (await api.get(f"{HOLDER}/config"))["boot"] == " "

        await api.call("PUT", f"{HOLDER}/config", scsi0="tank:1")
        await api.call("PUT", f"{HOLDER}/config", scsi0=DATA, protection=1)
        assert (await api.get(f"{HOLDER}/config"))["unused0"] == "tank:vm-4700-disk-1"

        status = await api.task("POST", QEMU, vmid=4700, archive=archive, force=1)
        assert status == "unable to restore VM 4700 - - protection mode enabled"

    cluster.run(scenario)
