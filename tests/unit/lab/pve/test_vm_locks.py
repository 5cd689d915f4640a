"""Requests and tasks fail as in qemu-server while a backup, a snapshot or a migration locks a VM."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.lab.pve.support import GIB, Api, Cluster

VM_PATH = "nodes/pve01/qemu/4100"
LOCKED = "VM is locked (backup)"


async def _locked(api: Api, *, running: bool) -> None:
    await api.download()
    await api.create()
    if running:
        await api.task("POST", f"{VM_PATH}/status/start")
    api.pve.state.vms[4100].config["lock"] = "backup"


@pytest.mark.parametrize(
    ("method", "path", "parameters"),
    [
        ("POST", "status/stop", {}),
        ("POST", "status/shutdown", {"forceStop": 1, "timeout": 5}),
        ("POST", "status/reboot", {}),
        ("PUT", "resize", {"disk": "scsi0", "size": 50 * GIB}),
    ],
)
def test_a_task_on_a_locked_vm_fails_and_the_vm_keeps_running(
    cluster: Cluster, method: str, path: str, parameters: dict[str, Any]
) -> None:
    async def scenario(api: Api) -> None:
        await _locked(api, running=True)
        assert await api.task(method, f"{VM_PATH}/{path}", **parameters) == LOCKED
        assert api.machines.running(4100)
        assert "size=3G" in (await api.get(f"{VM_PATH}/config"))["scsi0"]

    cluster.run(scenario)


def test_a_stopped_locked_vm_cannot_be_started_or_deleted(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _locked(api, running=False)
        api.pve.state.vms[4100].config["lock"] = "snapshot"
        assert await api.task("POST", f"{VM_PATH}/status/stop") == "OK"  # already stopped: the lock is not checked
        assert await api.task("POST", f"{VM_PATH}/status/start") == "VM is locked (snapshot)"
        assert await api.task("DELETE", f"{VM_PATH}/?purge=1") == "VM is locked (snapshot)"
        assert 4100 in api.pve.state.vms

    cluster.run(scenario)


def test_starting_a_machine_that_is_being_backed_up_succeeds(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _locked(api, running=True)
        assert await api.task("POST", f"{VM_PATH}/status/start") == "OK"

    cluster.run(scenario)


def test_a_configuration_change_of_a_locked_vm_is_refused_immediately(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _locked(api, running=True)
        for call in (("PUT", f"{VM_PATH}/config"), ("POST", f"{VM_PATH}/config")):
            refused = await api.call(*call, cores=2)
            assert (refused.status, refused.reason) == (500, LOCKED)
        assert (await api.call("POST", f"{VM_PATH}/migrate", target="pve03", online=1)).reason == LOCKED
        (listed,) = await api.get("cluster/resources", type="vm")
        assert listed["lock"] == "backup"

    cluster.run(scenario)


def test_a_stopped_vm_is_reported_as_running_during_a_backup(cluster: Cluster) -> None:
    """A backup starts it, paused."""

    async def scenario(api: Api) -> None:
        await _locked(api, running=False)
        current = await api.get(f"{VM_PATH}/status/current")
        assert (current["status"], current["qmpstatus"]) == ("running", "prelaunch")
        assert (await api.call("DELETE", VM_PATH)).reason == "VM 4100 is running - destroy failed"
        assert await api.task("POST", f"{VM_PATH}/status/stop") == LOCKED
        assert await api.task("POST", f"{VM_PATH}/status/start") == "OK", "it resumes automatically after the backup"
        assert api.machines.running(4100)
        assert (await api.get(f"{VM_PATH}/status/current"))["qmpstatus"] == "running"

    cluster.run(scenario)


def test_removing_a_lock_needs_a_root_login_and_not_a_token(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _locked(api, running=True)
        refused = await api.call("PUT", f"{VM_PATH}/config", delete="lock", skiplock=1)
        assert (refused.status, refused.body["errors"]) == (400, {"skiplock": "Only root may use this option."})
        await api.log_in()
        assert (await api.call("PUT", f"{VM_PATH}/config", delete="lock", skiplock=1)).status == 200
        assert "lock" not in await api.get(f"{VM_PATH}/config")

    cluster.run(scenario)
