"""The lab responds like Proxmox VE on a misconfigured or degraded site."""

from __future__ import annotations

import time

from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.hosts import commands
from proxmox_swarm.lab.pve.rights import totp
from tests.unit.lab.pve.support import PASSWORD, Api, Cluster


def test_a_bad_token_is_refused_after_three_seconds_without_a_body(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        api.headers = {"Authorization": "PVEAPIToken=root@pam!swarm=wrong"}
        started = time.monotonic()
        refused = await api.call("GET", "version")
        assert time.monotonic() - started >= 3
        assert (refused.status, refused.reason, refused.body) == (401, "Authentication failed!", {})
        assert await api.get("access/ticket") is None

    cluster.run(scenario)


def test_an_offline_storage_fails_a_removal_after_the_disks_are_gone(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(4100)
        api.pve.faults.add(Fault("storage-offline", host="pve01", seconds=0.2))
        started = time.monotonic()
        listed = {entry["storage"]: entry for entry in await api.get("nodes/pve01/storage")}
        assert time.monotonic() - started >= 0.2
        assert (listed["nas"]["enabled"], listed["nas"]["active"], listed["local"]["active"]) == (1, 0, 1)
        exit_status = await api.task("DELETE", "nodes/pve01/qemu/4100", destroy__unreferenced__disks=1)
        assert exit_status == "storage 'nas' is not online"
        assert (list(api.pve.state.vms), api.pve.state.volumes) == ([4100], [])
        assert await api.task("DELETE", "nodes/pve01/qemu/4100") == "OK"

    cluster.run(scenario)


def test_a_second_factor_takes_a_second_request(cluster: Cluster, no_delay: None) -> None:
    async def scenario(api: Api) -> None:
        api.pve.faults.add(Fault("totp"))
        first = (await api.call("POST", "access/ticket", username="root@pam", password=PASSWORD)).data
        api.headers = {"Cookie": f"PVEAuthCookie={first['ticket']}"}
        assert first["NeedTFA"] and (await api.call("GET", "version")).status == 401
        second = {"username": "root@pam", "tfa__challenge": first["ticket"]}
        assert (await api.call("POST", "access/ticket", **second, password=f"totp:{totp.code(0)}")).status == 401
        done = (await api.call("POST", "access/ticket", **second, password=f"totp:{totp.code()}")).data
        api.headers = {"Cookie": f"PVEAuthCookie={done['ticket']}"}
        assert (await api.call("GET", "version")).status == 200

    assert totp.code(59) == "287082"  # RFC 6238, appendix B
    cluster.run(scenario)


def test_a_fault_changes_one_host_until_it_is_cleared(cluster: Cluster) -> None:
    async def network_settings(api: Api, host: str) -> tuple[str, str, str | None]:
        (member,) = [entry for entry in await api.get("cluster/status") if entry["name"] == host]
        (bridge,) = await api.get(f"nodes/{host}/network")
        return member["ip"], (await api.get(f"nodes/{host}/dns"))["dns1"], bridge.get("bridge_vids")

    async def scenario(api: Api) -> None:
        for kind in ("stale-address", "name-servers", "bridge-vids"):
            api.pve.faults.add(Fault(kind, host="pve01"))
        api.pve.faults.add(Fault("plain-bridge", host="pve02"))
        assert await network_settings(api, "pve01") == ("127.0.0.201", "100.100.100.100", "100-199")
        assert await network_settings(api, "pve02") == ("127.0.0.2", "192.168.2.4", None)
        assert "nameserver 100.100.100.100\n" in commands.output(api.pve, "pve01", "cat /etc/resolv.conf")
        api.pve.faults.clear()
        assert await network_settings(api, "pve01") == ("127.0.0.1", "192.168.2.4", "2-4094")

    cluster.run(scenario)


def test_the_version_decides_which_privileges_exist(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        assert (await api.call("POST", "access/roles", roleid="A", privs="VM.Monitor")).status == 400
        api.pve.power.pve_version = "8.4"
        assert (await api.get("version"))["release"] == "8.4"
        assert (await api.call("POST", "access/roles", roleid="A", privs="VM.Monitor")).status == 200
        api.pve.faults.add(Fault("version"))
        assert (await api.get("nodes/pve02/version"))["version"] == "8.3.2"

    cluster.run(scenario)
