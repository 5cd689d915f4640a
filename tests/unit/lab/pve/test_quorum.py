"""Proxmox VE with one of three hosts online: the operations that still work, and the errors of the others."""

from __future__ import annotations

from proxmox_swarm.lab.pve.faults import Fault
from tests.unit.lab.pve.support import GIB, Api, Cluster, vm_parameters

VM_PATH = "nodes/pve01/qemu/4100"
READ_ONLY = "unable to open file '/etc/pve/nodes/pve01/qemu-server/4100.conf.tmp.4711' - Permission denied"


async def _lose_quorum(api: Api) -> None:
    await api.download()
    await api.create()
    for host in ("pve02", "pve03"):
        api.pve.faults.add(Fault("host-down", host=host))


def test_create_start_and_update_are_refused_without_quorum(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _lose_quorum(api)
        assert (await api.get("cluster/status"))[0]["quorate"] == 0
        for refused in (
            await api.call("POST", "nodes/pve01/qemu", **vm_parameters(4101)),
            await api.call("POST", f"{VM_PATH}/status/start"),
        ):
            assert (refused.status, refused.reason) == (500, "cluster not ready - no quorum?")
        assert (await api.call("PUT", f"{VM_PATH}/config", cores=2)).reason == READ_ONLY
        assert (await api.get(f"{VM_PATH}/config"))["cores"] == 4
        pool = await api.call("POST", "pools", poolid="swarm")
        assert pool.reason == "cfs-lock 'file-user_cfg' error: no quorum!"

    cluster.run(scenario)


def test_a_running_vm_can_be_stopped_without_quorum(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create()
        await api.task("POST", f"{VM_PATH}/status/start")
        for host in ("pve02", "pve03"):
            api.pve.faults.add(Fault("host-down", host=host))
        assert await api.task("POST", f"{VM_PATH}/status/stop") == "OK"

    cluster.run(scenario)


def test_disks_are_changed_before_the_configuration_write_fails(cluster: Cluster) -> None:
    """A removal leaves a VM without its disks, so it must not be started without quorum."""

    async def scenario(api: Api) -> None:
        await _lose_quorum(api)
        assert await api.task("PUT", f"{VM_PATH}/resize", disk="scsi0", size=50 * GIB) == READ_ONLY
        assert await api.task("DELETE", f"{VM_PATH}/?purge=1") == READ_ONLY
        assert 4100 in api.pve.state.vms and api.pve.state.volumes == []

    cluster.run(scenario)
