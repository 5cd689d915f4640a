"""The lab must match these responses, recorded from pve-manager 9.2.11 (lab/pve/checked_calls.md)."""

import pytest

from proxmox_swarm.lab.pve.faults import Fault
from tests.unit.lab.pve.support import Api, Cluster

VM = "nodes/pve01/qemu/4100"


async def start_with_pending_cores(api: Api) -> None:
    await api.download()
    await api.create()
    await api.task("POST", f"{VM}/status/start")
    await api.call("PUT", f"{VM}/config", cores=2)


@pytest.mark.parametrize("action", ["stop", "shutdown"])
def test_stopping_a_vm_applies_its_pending_changes(cluster: Cluster, action: str) -> None:
    async def scenario(api: Api) -> None:
        await start_with_pending_cores(api)
        assert await api.task("POST", f"{VM}/status/{action}") == "OK"
        assert [row for row in await api.get(f"{VM}/pending") if "pending" in row] == []
        assert (await api.get(f"{VM}/config", current=1))["cores"] == 2

    cluster.run(scenario)


def test_changes_stay_pending_when_the_guest_powers_itself_off(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await start_with_pending_cores(api)
        await api.machines.kill(4100)
        assert await api.task("POST", f"{VM}/status/stop") == "OK"
        assert [row["key"] for row in await api.get(f"{VM}/pending") if "pending" in row] == ["cores"]

    cluster.run(scenario)


async def become_a_user_with(api: Api, privilege: str, path: str) -> None:
    await api.call("POST", "access/roles", roleid="One", privs=privilege)
    await api.call("POST", "access/users", userid="user@pve")
    await api.call("PUT", "access/acl", path=path, roles="One", users="user@pve")
    token = (await api.call("POST", "access/users/user@pve/token/test", privsep=0)).data
    api.headers = {"Authorization": f"PVEAPIToken={token['full-tokenid']}={token['value']}"}


@pytest.mark.parametrize(
    ("path", "bridges"),
    [("/vms", []), ("/sdn/zones/localnetwork/vmbr1", []), ("/sdn/zones/localnetwork/vmbr0", ["vmbr0"])],
)
def test_a_bridge_is_hidden_from_users_without_a_privilege_on_it(
    cluster: Cluster, path: str, bridges: list[str]
) -> None:
    async def scenario(api: Api) -> list[str]:
        await become_a_user_with(api, "SDN.Use", path)
        return [entry["iface"] for entry in await api.get("nodes/pve01/network", type="any_bridge")]

    assert cluster.run(scenario) == bridges


def test_a_storage_is_hidden_from_users_without_a_privilege_on_it(cluster: Cluster) -> None:
    async def scenario(api: Api) -> list[str]:
        await become_a_user_with(api, "Datastore.Audit", "/storage/tank")
        return [entry["storage"] for entry in await api.get("storage")]

    assert cluster.run(scenario) == ["tank"]


@pytest.mark.parametrize("storage", ["nas", "tank"])
def test_an_inactive_storage_has_a_status_and_no_content(cluster: Cluster, storage: str) -> None:
    async def scenario(api: Api) -> None:
        api.pve.faults.add(Fault("storage-offline", value=storage))
        status = await api.get(f"nodes/pve01/storage/{storage}/status")
        assert (status["enabled"], status["active"], status["total"]) == (1, 0, 0)
        assert (await api.call("GET", f"nodes/pve01/storage/{storage}/content")).status == 500

    cluster.run(scenario)


def test_the_status_of_an_unknown_storage_is_a_parameter_error(cluster: Cluster) -> None:
    response = cluster.run(lambda api: api.call("GET", "nodes/pve01/storage/unknown/status"))
    assert (response.status, list(response.body["errors"])) == (400, ["storage"])


def test_deleting_a_file_that_is_gone_succeeds(cluster: Cluster) -> None:
    path = "nodes/pve01/storage/local/content/local:snippets%2Fgone.yaml"
    assert cluster.run(lambda api: api.task("DELETE", path)) == "OK"


def test_the_content_of_one_vm_includes_import_files(cluster: Cluster) -> None:
    async def scenario(api: Api) -> list[str]:
        await api.download()
        return [entry["volid"] for entry in await api.get("nodes/pve01/storage/local/content", vmid=4100)]

    assert cluster.run(scenario) == ["local:import/debian-13.raw"]
