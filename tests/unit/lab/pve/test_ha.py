"""VMs under HA: the cluster applies power requests asynchronously, and restarts the VMs of a failed host."""

from __future__ import annotations

import asyncio

import pytest

from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.vms import ha_manager, ha_rules
from tests.unit.lab.pve.support import Api, Cluster

VM_PATH = "nodes/pve01/qemu/4100"


async def _running_under_ha(api: Api) -> None:
    await api.download()
    await api.create()
    await api.task("POST", f"{VM_PATH}/status/start")
    await api.call("POST", "cluster/ha/resources", sid="vm:4100", state="started")


async def _until(api: Api, status: str) -> None:
    for _ in range(500):
        if (await api.get(f"{VM_PATH}/status/current"))["status"] == status:
            return
        await asyncio.sleep(0.01)
    raise AssertionError(f"never {status}")


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ha_manager, "ROUND", 0.1)


@pytest.mark.parametrize("request_", ["stop", "shutdown"])
def test_a_stop_task_ends_before_the_vm_has_stopped(cluster: Cluster, request_: str) -> None:
    async def scenario(api: Api) -> None:
        await _running_under_ha(api)
        assert await api.task("POST", f"{VM_PATH}/status/{request_}") == "OK"
        assert (await api.call("DELETE", VM_PATH, purge=1)).reason == "VM 4100 is running - destroy failed"
        await _until(api, "stopped")
        assert (await api.get("cluster/ha/resources/vm:4100"))["state"] == "stopped"
        assert await api.task("POST", f"{VM_PATH}/status/start") == "OK"
        assert not api.machines.running(4100)
        await _until(api, "running")

    cluster.run(scenario)


def test_a_pending_stop_overrides_a_start(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _running_under_ha(api)
        await api.task("POST", f"{VM_PATH}/status/shutdown")
        await api.task("POST", f"{VM_PATH}/status/start")
        await _until(api, "stopped")
        await asyncio.sleep(0.3)
        assert not api.machines.running(4100)

    cluster.run(scenario)


def test_a_vm_that_ha_ignores_stops_immediately(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await _running_under_ha(api)
        await api.call("PUT", "cluster/ha/resources/vm:4100", state="ignored")
        assert await api.task("POST", f"{VM_PATH}/status/stop") == "OK"
        assert not api.machines.running(4100)

    cluster.run(scenario)


RULES = "cluster/ha/rules"


async def _create_on(api: Api, host: str, vmid: int, datastore: str) -> None:
    await api.download(host)
    await api.create(vmid, host, datastore=datastore)
    await api.task("POST", f"nodes/{host}/qemu/{vmid}/status/start")
    await api.call("POST", "cluster/ha/resources", sid=f"vm:{vmid}", state="started")


async def _runs_on(api: Api, vmid: int) -> str | None:
    """Return the host that a VM runs on after HA has settled."""
    await asyncio.sleep(0.6)
    return api.pve.state.vms[vmid].node if api.machines.running(vmid) else None


async def _fail_host(api: Api, host: str) -> None:
    api.pve.faults.add(Fault("host-down", host=host))
    for vm in api.pve.state.vms.values():
        if vm.node == host:
            await api.machines.kill(vm.vmid)
    api.pve.ha.on_host_down(host)


def test_a_vm_fails_over_to_another_host_and_fails_back(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.call("POST", "storage", storage="nas", type="nfs", server="192.168.2.3", export="/srv")
        await _create_on(api, "pve02", 4100, "nas")
        await _create_on(api, "pve02", 4101, "local-lvm")
        home = {"type": "node-affinity", "nodes": "pve02", "resources": "vm:4100"}
        assert (await api.call("POST", RULES, rule="home", **home)).status == 200
        await _fail_host(api, "pve02")
        assert await _runs_on(api, 4100) == "pve01"
        assert await _runs_on(api, 4101) is None, "no other host can access its disk"
        api.pve.faults.clear_host_faults("pve02")
        api.pve.ha.on_hosts_up({"pve02"})
        assert await _runs_on(api, 4100) == "pve02"

    cluster.run(scenario)


def test_failover_respects_negative_affinity(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.call("POST", "storage", storage="nas", type="nfs", server="192.168.2.3", export="/srv")
        for host, vmid in (("pve01", 4100), ("pve02", 4101), ("pve03", 4102)):
            await _create_on(api, host, vmid, "nas")
        apart = {"type": "resource-affinity", "affinity": "negative"}
        assert (await api.call("POST", RULES, rule="two", resources="vm:4100,vm:4101", **apart)).status == 200
        await _fail_host(api, "pve02")
        assert await _runs_on(api, 4101) == "pve03"

    cluster.run(scenario)


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"resources": "vm:4100,vm:9"}, "create ha rule failed: cannot use unmanaged resource(s) vm:9."),
        ({"nodes": "pve09"}, "create ha rule failed: cannot use non-existent node(s) pve09."),
        ({"rule": "home"}, "create ha rule failed: HA rule 'home' already defined"),
        ({}, {"resources": "resource 'vm:4100' is already used in another node affinity rule"}),
    ],
)
def test_invalid_ha_rules_are_refused(cluster: Cluster, rule: dict[str, str], expected: object) -> None:
    async def scenario(api: Api) -> None:
        await _running_under_ha(api)
        defaults = {"type": "node-affinity", "nodes": "pve01", "resources": "vm:4100"}
        assert (await api.call("POST", RULES, rule="home", **defaults)).status == 200
        response = await api.call("POST", RULES, **{"rule": "other", **defaults, **rule})
        assert expected in (response.reason, response.body.get("errors"))

    cluster.run(scenario)


def test_vms_with_negative_affinity_need_one_preferred_host_each() -> None:
    """Otherwise Proxmox VE refuses both rules."""
    rules = {
        f"home-{n}": {"type": ha_rules.NODE, "nodes": f"pve0{n}", "resources": f"vm:{n}", "strict": 0} for n in (1, 2)
    }
    rules["apart"] = {"type": ha_rules.RESOURCE, "affinity": "negative", "resources": "vm:1,vm:2"}
    assert ha_rules.conflicts(rules, ["pve01", "pve02"]) == {}
    rules["home-1"]["nodes"] = "pve01:2,pve02:1"
    assert set(ha_rules.conflicts(rules, ["pve01", "pve02"])) == set(rules)


def test_a_machine_leaves_a_host_in_maintenance_and_returns_without_a_rule(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.call("POST", "storage", storage="nas", type="nfs", server="192.168.2.3", export="/srv")
        await _create_on(api, "pve02", 4100, "nas")
        api.pve.faults.add(Fault("maintenance", host="pve02"))
        api.pve.ha.maintenance_changed()
        assert await _runs_on(api, 4100) == "pve01"
        assert {host["status"] for host in await api.get("nodes")} == {"online"}
        status = await api.get("cluster/ha/status/manager_status")
        assert status["manager_status"]["node_status"]["pve02"] == "maintenance"
        api.pve.faults.clear_host_faults("pve02")
        api.pve.ha.maintenance_changed()
        assert await _runs_on(api, 4100) == "pve02"

    cluster.run(scenario)
