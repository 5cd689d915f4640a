"""VMs as clients see them: stored forms, locks, taken ids, pending changes, ownership of volumes."""

from __future__ import annotations

import asyncio
from typing import Any

from tests.unit.lab.pve.support import GIB, Api, Cluster, vm_parameters

CONFIG = "nodes/pve01/qemu/4100/config"


def test_created_vm_is_stored_in_proxmox_form(cluster: Cluster) -> None:
    async def scenario(api: Api) -> dict[str, Any]:
        await api.download()
        assert await api.create() == "OK"
        return await api.get(CONFIG)

    config = cluster.run(scenario)
    assert config["scsi0"] == (
        "local-lvm:vm-4100-disk-0,aio=io_uring,backup=1,cache=none,discard=on,iothread=1,replicate=1,size=3G,ssd=0"
    )
    assert config["ide2"] == "local-lvm:vm-4100-cloudinit,media=cdrom"
    assert config["net0"] == "virtio=BC:24:11:04:00:1E,bridge=vmbr0,firewall=0,tag=4"
    assert (config["cores"], config["memory"], config["onboot"]) == (4, "1024", 1)
    assert "lock" not in config


def test_the_create_lock_blocks_changes_while_disks_are_allocated(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        gate = asyncio.Event()
        original = api.pve.faults.at_task

        async def slow(host: str, task: str, vmid: str) -> str | None:
            await gate.wait()
            return await original(host, task, vmid)

        api.pve.faults.at_task = slow  # type: ignore[method-assign]
        await api.call("POST", "nodes/pve01/qemu", **vm_parameters(4100))
        assert (await api.get(CONFIG))["lock"] == "create"
        assert (await api.call("PUT", CONFIG, cores=2)).reason == "VM is locked (create)"
        gate.set()

    cluster.run(scenario)


def test_a_vm_id_in_use_is_refused_as_in_proxmox(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create()
        before = await api.get(CONFIG)
        response = await api.call("POST", "nodes/pve02/qemu", **vm_parameters(4100))
        text = "unable to create VM 4100 - VM 4100 already exists on node 'pve01'"
        assert (response.status, response.reason) == (500, text)
        assert response.body["message"] == text + "\n"
        assert await api.get(CONFIG) == before
        nextid = await api.call("GET", "cluster/nextid", vmid=4100)
        assert (nextid.status, nextid.body["errors"]) == (400, {"vmid": "VM 4100 already exists"})

    cluster.run(scenario)


def test_a_failed_create_leaves_nothing(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        status = await api.create()  # the image was never downloaded
        assert status == (
            "unable to create VM 4100 - cannot import from 'local:import/debian-13.raw' - "
            "could not get size of local:import/debian-13.raw"
        )
        assert await api.get("cluster/resources", type="vm") == []
        assert await api.get("nodes/pve01/storage/local-lvm/content") == []

    cluster.run(scenario)


def test_a_leftover_cloudinit_drive_blocks_vm_creation(cluster: Cluster) -> None:
    """Its name is always the same, unlike those of disks."""

    async def scenario(api: Api) -> None:
        await api.download()
        api.pve.storages.allocate("pve01", "local-lvm", 4100, GIB, suffix="cloudinit")
        assert (await api.create()).startswith("unable to create VM 4100 - ")
        assert [v.name for v in api.pve.state.volumes] == ["vm-4100-cloudinit"]
        await api.create(4101)
        again = await api.call("PUT", "nodes/pve01/qemu/4101/config", ide2="local-lvm:vm-4101-cloudinit,media=cdrom")
        assert again.status == 200

    cluster.run(scenario)


def test_resize_grows_and_never_shrinks(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(scsi1="tank:10")
        resize = "nodes/pve01/qemu/4100/resize"
        assert await api.task("PUT", resize, disk="scsi0", size=50 * GIB) == "OK"
        assert await api.task("PUT", resize, disk="scsi1", size="+5G") == "OK"
        assert await api.task("PUT", resize, disk="scsi0", size="20G") == "shrinking disks is not supported"
        config = await api.get(CONFIG)
        assert "size=50G" in config["scsi0"] and "size=15G" in config["scsi1"]
        data = api.pve.storages.path("pve01", "tank") / "vm-4100-disk-0"
        assert data.stat().st_size == 15 * GIB
        assert data.stat().st_blocks == 0  # sparse

    cluster.run(scenario)


def test_memory_of_a_running_vm_waits_for_a_power_cycle(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create()
        assert await api.task("POST", "nodes/pve01/qemu/4100/status/start") == "OK"
        await api.call("PUT", CONFIG, memory=2048, cores=2, tags="b;A")
        assert (await api.get(CONFIG))["memory"] == "2048"
        assert (await api.get(CONFIG, current=1))["memory"] == "1024"
        assert (await api.get(CONFIG, current=1))["tags"] == "a;b"  # no power cycle needed
        pending = {e["key"]: e for e in await api.get("nodes/pve01/qemu/4100/pending")}
        assert pending["memory"] == {"key": "memory", "value": "1024", "pending": "2048"}
        current = await api.get("nodes/pve01/qemu/4100/status/current")
        assert (current["maxmem"], current["cpus"]) == (GIB, 4)
        assert await api.task("POST", "nodes/pve01/qemu/4100/status/reboot") == "OK"
        current = await api.get("nodes/pve01/qemu/4100/status/current")
        assert (current["maxmem"], current["cpus"], current["status"]) == (2 * GIB, 2, "running")
        assert len(api.machines.history) == 2
        # reverting to the running value clears the pending change
        await api.call("PUT", CONFIG, memory=4096)
        await api.call("PUT", CONFIG, memory=2048)
        assert all("pending" not in e for e in await api.get("nodes/pve01/qemu/4100/pending"))

    cluster.run(scenario)


def test_drive_limits_apply_immediately_and_discard_stays_pending(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(scsi1="tank:5,discard=on")
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        disk = "tank:vm-4100-disk-0"
        await api.call("PUT", CONFIG, scsi1=f"{disk},discard=on,mbps_rd=100")
        assert "mbps_rd=100" in (await api.get(CONFIG, current=1))["scsi1"]
        await api.call("PUT", CONFIG, scsi1=f"{disk},mbps_rd=100", cpulimit=2)
        now = await api.get(CONFIG, current=1)
        assert "discard=on" in now["scsi1"] and now["cpulimit"] == 2

    cluster.run(scenario)


def test_deleted_options_stay_pending_and_can_be_reverted(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(balloon=0)
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        await api.call("PUT", CONFIG, delete="balloon,net1,nothere")
        pending = {e["key"]: e for e in await api.get("nodes/pve01/qemu/4100/pending")}
        assert pending["balloon"] == {"key": "balloon", "value": "0", "delete": 1}
        assert "net1" not in await api.get(CONFIG)
        await api.call("PUT", CONFIG, revert="balloon")
        await api.task("POST", "nodes/pve01/qemu/4100/status/reboot")
        config = await api.get(CONFIG)
        assert "net1" not in config and config["balloon"] == 0

    cluster.run(scenario)


def test_an_attached_disk_outlives_the_vm_that_uses_it(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        holder = {"vmid": 4700, "name": "data", "scsi0": "tank:50"}
        assert await api.task("POST", "nodes/pve01/qemu", **holder) == "OK"
        attached = "file=tank:vm-4700-disk-0,size=53687091200,serial=data-1,iothread=1"
        assert await api.create(scsi1=attached) == "OK"
        assert (await api.get(CONFIG))["scsi1"] == "tank:vm-4700-disk-0,iothread=1,serial=data-1,size=50G"
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        (disk,) = api.machines.specs[4100].disks
        assert (disk.serial, disk.size, disk.path.name) == ("data-1", 50 * GIB, "vm-4700-disk-0")
        disk.path.write_bytes(b"precious")
        assert (await api.call("DELETE", "nodes/pve01/qemu/4100/")).reason == "VM 4100 is running - destroy failed"
        await api.task("POST", "nodes/pve01/qemu/4100/status/stop")
        path = "nodes/pve01/qemu/4100/?destroy-unreferenced-disks=1&purge=1"  # as the provider sends it
        assert await api.task("DELETE", path) == "OK"
        gone = await api.call("GET", "nodes/pve01/qemu/4100/status/current")
        assert (gone.status, gone.reason) == (
            500,
            "Configuration file 'nodes/pve01/qemu-server/4100.conf' does not exist",
        )
        volids = [v["volid"] for v in await api.get("nodes/pve01/storage/tank/content", content="images")]
        assert volids == ["tank:vm-4700-disk-0"]
        assert disk.path.read_bytes() == b"precious"
        assert await api.get("nodes/pve01/storage/local-lvm/content") == []
        await api.task("DELETE", "nodes/pve01/qemu/4700")
        assert await api.get("nodes/pve01/storage/tank/content") == []
        assert not disk.path.exists()

    cluster.run(scenario)


def test_a_disk_in_use_is_kept_when_its_owner_is_deleted(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.task("POST", "nodes/pve01/qemu", vmid=4700, scsi0="tank:50")
        await api.create(scsi1="tank:vm-4700-disk-0")
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        assert await api.task("DELETE", "nodes/pve01/qemu/4700") == "OK"
        assert 4700 not in api.pve.state.vms
        assert [v.volid for v in api.pve.state.volumes if v.vmid == 4700] == ["tank:vm-4700-disk-0"]

    cluster.run(scenario)


def test_a_disk_that_leaves_the_configuration_becomes_unused_only_if_owned(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.task("POST", "nodes/pve01/qemu", vmid=4700, scsi0="tank:50")
        await api.create(scsi1="tank:vm-4700-disk-0", scsi2="tank:5")
        await api.call("PUT", CONFIG, delete="scsi1,scsi2")
        config = await api.get(CONFIG)
        assert config["unused0"] == "tank:vm-4100-disk-0"
        assert "unused1" not in config
        await api.call("PUT", CONFIG, delete="unused0")
        volids = [v["volid"] for v in await api.get("nodes/pve01/storage/tank/content")]
        assert volids == ["tank:vm-4700-disk-0"]

    cluster.run(scenario)


def test_unreferenced_volumes_are_kept_by_default(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.task("POST", "nodes/pve01/qemu", vmid=4700, scsi0="tank:50")
        api.pve.storages.allocate("pve01", "tank", 4700, GIB)
        await api.task("DELETE", "nodes/pve01/qemu/4700")
        assert [v.name for v in api.pve.state.volumes] == ["vm-4700-disk-1"]

    cluster.run(scenario)


def test_protection_and_ha_block_vm_deletion(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.task("POST", "nodes/pve01/qemu", vmid=200, protection=1)
        assert (await api.call("DELETE", "nodes/pve01/qemu/200")).reason == (
            "can't remove VM 200 - protection mode enabled"
        )
        await api.call("PUT", "nodes/pve01/qemu/200/config", protection=0)
        assert (await api.call("POST", "cluster/ha/resources/", sid="vm:200", state="stopped")).status == 200
        assert "used in HA resources" in (await api.call("DELETE", "nodes/pve01/qemu/200")).reason
        assert await api.task("DELETE", "nodes/pve01/qemu/200", purge=1) == "OK"
        assert await api.get("cluster/ha/resources") == []

    cluster.run(scenario)


def test_the_state_survives_a_restart(cluster: Cluster) -> None:
    async def first(api: Api) -> dict[str, Any]:
        await api.download()
        await api.create(scsi1="tank:10")
        return await api.get(CONFIG)

    async def second(api: Api) -> dict[str, Any]:
        return await api.get(CONFIG)

    assert cluster.run(first) == cluster.run(second)


def test_a_second_start_fails_and_a_second_stop_succeeds(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create()
        start, stop = "nodes/pve01/qemu/4100/status/start", "nodes/pve01/qemu/4100/status/stop"
        assert await api.task("POST", start) == "OK"
        assert await api.task("POST", start) == "VM 4100 already running"
        assert await api.task("POST", stop) == "OK"
        assert await api.task("POST", stop) == "OK"
        assert (await api.call("POST", "nodes/pve01/qemu/4100/status/reboot")).reason == "VM 4100 not running"

    cluster.run(scenario)


def test_guest_agent_calls_succeed_only_while_the_agent_runs(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create()
        await api.create(4101, agent="enabled=0")
        await api.task("POST", "nodes/pve01/qemu", vmid=4102)
        interfaces_path = "nodes/pve01/qemu/4100/agent/network-get-interfaces"
        assert (await api.call("GET", interfaces_path)).reason == "VM 4100 is not running"
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        assert (await api.call("GET", interfaces_path)).reason == "QEMU guest agent is not running"
        await api.task("POST", "nodes/pve01/qemu/4101/status/start")
        assert (await api.call("POST", "nodes/pve01/qemu/4101/agent/ping")).reason == "QEMU guest agent is not running"
        assert (await api.call("POST", "nodes/pve01/qemu/4102/agent/ping")).reason == "No QEMU guest agent configured"
        api.machines.agent_answers = {
            "guest-network-get-interfaces": [{"name": "eth0", "hardware-address": "bc:24:11:04:00:1e"}],
            "guest-exec": {"pid": 7},
            "guest-exec-status": {"exited": True, "exitcode": 3, "out-data": "aGk=", "err-data": ""},
            "guest-file-open": 1,
            "guest-file-read": {"buf-b64": "aGk=", "count": 2, "eof": True},
            "guest-file-close": {},
        }
        assert (await api.get(interfaces_path))["result"][0]["name"] == "eth0"
        agent = "nodes/pve01/qemu/4100/agent"
        assert (await api.call("POST", f"{agent}/exec", command="/bin/true")).data == {"pid": 7}
        status = await api.get(f"{agent}/exec-status", pid=7)
        assert (status["exited"], status["exitcode"], status["out-data"]) == (1, 3, "hi")
        assert await api.get(f"{agent}/file-read", file="/etc/hostname") == {"content": "hi"}

    cluster.run(scenario)


def test_a_vm_is_migrated_with_its_disks_and_keeps_running(cluster: Cluster) -> None:
    vm_path = "nodes/pve01/qemu/4100"

    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(scsi1="tank:10")
        assert await api.task("POST", f"{vm_path}/status/start") == "OK"
        refused = await api.call("POST", f"{vm_path}/migrate", target="pve03")
        assert refused.reason == "can't migrate running VM without --online"
        assert (await api.call("POST", f"{vm_path}/migrate", target="pve01")).status == 400
        assert await api.task("POST", f"{vm_path}/migrate", target="pve03", online=1) == "migration aborted"
        with_disks = {"online": 1, "with-local-disks": 1}
        assert (
            await api.task("POST", f"{vm_path}/migrate", target="pve02", **with_disks) == "migration aborted"
        )  # has no tank
        assert await api.task("POST", f"{vm_path}/migrate", target="pve03", **with_disks) == "OK"
        assert (await api.get("nodes/pve03/qemu/4100/status/current"))["status"] == "running"
        assert (await api.call("GET", CONFIG)).status == 500
        assert {v["volid"] for v in await api.get("nodes/pve03/storage/tank/content")} == {"tank:vm-4100-disk-0"}

    cluster.run(scenario)


def test_a_vm_that_uses_the_disk_of_another_vm_is_not_migrated(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(4600, scsi1="tank:10")
        await api.create(scsi1="tank:vm-4600-disk-0")
        assert await api.task("POST", "nodes/pve01/qemu/4100/migrate", target="pve03") == "migration aborted"

    cluster.run(scenario)
