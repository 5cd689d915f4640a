"""The privileges that a token needs to attach another VM's disk and to manage HA resources."""

from __future__ import annotations

from proxmox_swarm.proxmox.rights import ROLES
from tests.unit.lab.pve.support import Api, Cluster

HOLDER = {"vmid": 4700, "scsi0": "tank:50"}
ATTACHED = {"vmid": 4100, "scsi0": "file=tank:vm-4700-disk-0,serial=data-1"}


async def _allow(api: Api, role: str, path: str, *privileges: str) -> None:
    await api.call("POST", "access/roles", roleid=role, privs=",".join(privileges))
    await api.call("PUT", "access/acl", path=path, users="swarm@pve", roles=role)


def test_attaching_the_disk_of_another_vm_needs_privileges_on_its_storage_and_that_vm(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.task("POST", "nodes/pve01/qemu", **HOLDER)
        await api.call("POST", "access/users", userid="swarm@pve")
        created = (await api.call("POST", "access/users/swarm@pve/token/it", privsep=0)).data
        root, token = api.headers, {"Authorization": f"PVEAPIToken={created['full-tokenid']}={created['value']}"}

        async def refused() -> str:
            api.headers = token
            response = await api.call("POST", "nodes/pve01/qemu", **ATTACHED)
            api.headers = root
            return response.reason if response.status == 403 else ""

        await _allow(api, "Machine", "/vms/4100", *ROLES["SwarmMachines"])
        assert await refused() == "Permission check failed (/storage/tank, Datastore.Audit)"
        await _allow(api, "Disks", "/storage/tank", *ROLES["SwarmDisks"])
        assert await refused() == "Permission check failed (/vms/4700, VM.Config.Disk)"
        await _allow(api, "Owner", "/vms/4700", "VM.Config.Disk")
        assert await refused() == ""

    cluster.run(scenario)


def test_the_ha_role_grants_no_access_to_a_host_console(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.task("POST", "nodes/pve01/qemu", **HOLDER)
        await api.call("POST", "access/users", userid="swarm@pve")
        created = (await api.call("POST", "access/users/swarm@pve/token/it", privsep=0)).data
        resource = {"sid": "vm:4700", "state": "stopped"}
        root, token = api.headers, {"Authorization": f"PVEAPIToken={created['full-tokenid']}={created['value']}"}
        api.headers = token
        assert (await api.call("POST", "cluster/ha/resources", **resource)).status == 403
        api.headers = root
        await api.call("POST", "access/roles", roleid="SwarmHA", privs=",".join(ROLES["SwarmHA"]))
        await api.call("PUT", "access/acl", path="/", users="swarm@pve", roles="SwarmHA", propagate=0)
        api.headers = token
        assert (await api.call("POST", "cluster/ha/resources", **resource)).status == 200
        assert (await api.get("cluster/ha/resources/vm:4700"))["state"] == "stopped"
        assert await api.get("access/permissions", path="/") == {"/": {"Sys.Audit": 0, "Sys.Console": 0}}
        assert await api.get("access/permissions", path="/nodes/pve01") == {}

    cluster.run(scenario)
