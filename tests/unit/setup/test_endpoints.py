"""Probing and using API endpoints, against the lab's server with its delayed 401 and its old CA."""

from __future__ import annotations

import asyncio
import os
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import requests

from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.api.contact import check_endpoint
from proxmox_swarm.proxmox.api.first_login import FirstLogin, fingerprint_of, is_trusted
from proxmox_swarm.proxmox.endpoint import first_answering
from tests.unit.lab.pve.support import SECRET, TOKEN_ID
from tests.unit.setup.workstation import PASSWORD, Machine

DEAD = "https://127.0.0.1:1"


def test_a_healthy_host_is_chosen_after_a_dead_one(run_on_workstation: Any) -> None:
    async def scenario(machine: Machine) -> None:
        alive = f"https://{machine.host}"
        assert await asyncio.to_thread(first_answering, [DEAD, alive]) == alive

    run_on_workstation(scenario)


def test_no_probe_waits_for_a_401(run_on_workstation: Any, tmp_path: Any, monkeypatch: Any) -> None:
    async def scenario(machine: Machine) -> None:
        for name in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
            monkeypatch.setenv(name, str(tmp_path / "lab" / "ca.pem"))
        alive = f"https://{machine.host}"
        assert await asyncio.to_thread(lambda: [finding.problem for finding in check_endpoint(alive)]) == ["", ""]
        assert await asyncio.to_thread(is_trusted, alive)
        assert '"status": 401' not in (tmp_path / "api.jsonl").read_text()

    run_on_workstation(scenario)


@pytest.fixture
def credentials(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "lab" / "ca.pem"))
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", f"{TOKEN_ID}={SECRET}")


@pytest.fixture
def strict(monkeypatch: pytest.MonkeyPatch) -> None:
    """urllib3 chooses its defaults by the version of Python: from 3.13 on they are strict."""
    monkeypatch.setattr("urllib3.util.ssl_.sys", SimpleNamespace(version_info=(3, 13, 0)))


@pytest.mark.parametrize("login", ["token", "password"])
def test_a_ca_without_key_usage_is_accepted(
    login: str, run_on_workstation: Any, credentials: None, strict: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    if login == "password":
        monkeypatch.delenv("PROXMOX_VE_API_TOKEN")
        monkeypatch.setenv("PROXMOX_VE_USERNAME", "root@pam")
        monkeypatch.setenv("PROXMOX_VE_PASSWORD", PASSWORD)

    def use(endpoint: str) -> None:
        with pytest.raises(requests.exceptions.SSLError, match="key usage"):
            requests.get(endpoint, verify=os.environ["SSL_CERT_FILE"], timeout=5)
        assert [finding.problem for finding in check_endpoint(endpoint)] == ["", ""]
        client = Client([endpoint])
        client.set_notes(client.guests()[0], description="written", tags=["a"])

    async def scenario(machine: Machine) -> None:
        await machine.api.task("POST", "nodes/pve01/qemu", vmid=100)
        await asyncio.to_thread(use, f"https://{machine.host}")
        assert machine.api.pve.state.vms[100].config["description"].strip() == "written"

    run_on_workstation(scenario)


def test_the_name_in_the_certificate_is_still_checked(run_on_workstation: Any, credentials: None) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("stale-certificate"))
        with pytest.raises(ProxmoxError, match="mismatch"):
            await asyncio.to_thread(Client, [f"https://{machine.host}"])
        (found,) = await asyncio.to_thread(lambda: list(check_endpoint(f"https://{machine.host}")))
        assert "pvecm updatecerts --force" in found.fix

    run_on_workstation(scenario)


def test_a_refused_token_is_reported_after_one_attempt(
    run_on_workstation: Any, credentials: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", f"{TOKEN_ID}=wrong-secret")

    async def scenario(machine: Machine) -> None:
        with pytest.raises(ProxmoxError) as refused:
            await asyncio.to_thread(Client, [f"https://{machine.host}"] * 2)
        assert machine.api.pve.record.counts["requests"] == 1
        assert TOKEN_ID in str(refused.value) and not re.search("wrong-secret|errors", str(refused.value))

    run_on_workstation(scenario)


def test_an_offline_storage_is_waited_for(run_on_workstation: Any, credentials: None) -> None:
    async def scenario(machine: Machine) -> None:
        machine.api.pve.faults.add(Fault("storage-offline", seconds=10.5))
        endpoint = f"https://{machine.host}"
        lists = await asyncio.gather(
            asyncio.to_thread(lambda: Client([endpoint]).read("nodes/pve01/storage")),
            asyncio.to_thread(
                lambda: FirstLogin(endpoint, fingerprint_of(endpoint), "root@pam", PASSWORD).read("nodes/pve01/storage")
            ),
        )
        assert [listed[-1]["storage"] for listed in lists] == ["nas", "nas"]

    run_on_workstation(scenario)


@pytest.mark.parametrize(("offline", "unreferenced"), [(False, True), (True, False), (True, True)])
def test_an_unfinished_vm_is_never_partially_removed(
    offline: bool, unreferenced: bool, run_on_workstation: Any, credentials: None
) -> None:
    def remove(endpoint: str) -> None:
        client = Client([endpoint])
        client.destroy(client.guests()[0], timeout=10)

    async def scenario(machine: Machine) -> None:
        pve = machine.api.pve
        await machine.api.download()
        await machine.api.create(4100)
        if unreferenced:
            pve.storages.allocate("pve01", "tank", 4100, 1 << 20)
        if offline:
            pve.faults.add(Fault("storage-offline"))
        if offline and unreferenced:
            with pytest.raises(ProxmoxError, match=r"tank:vm-4100-disk-0.*nas"):
                await asyncio.to_thread(remove, f"https://{machine.host}")
            assert (list(pve.state.vms), len(pve.state.volumes)) == ([4100], 3)
            pve.faults.clear()
        await asyncio.to_thread(remove, f"https://{machine.host}")
        assert (pve.state.vms, pve.state.volumes) == ({}, [])

    run_on_workstation(scenario)


def test_a_file_is_deleted(run_on_workstation: Any, credentials: None) -> None:
    async def scenario(machine: Machine) -> None:
        await machine.api.download()
        client = await asyncio.to_thread(Client, [f"https://{machine.host}"])
        await asyncio.to_thread(client.delete_file, "pve01", "local:import/debian-13.raw", timeout=10)
        assert await machine.api.get("nodes/pve01/storage/local/content") == []

    run_on_workstation(scenario)
