"""`proxmox-swarm repair`: after a killed run, without an `up` that follows."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery.repair import repair
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner import machines, sessions
from proxmox_swarm.runner.stack import Stack
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.states import node_resources

VM = "proxmoxve:index/vmLegacy:VmLegacy"
CLAIM = "pulumi-python:dynamic/swarm:Claim"
PREFIX = "urn:pulumi:prod::swarm::swarm:index:SwarmCluster$swarm:index:VirtualMachine"


def deployment(*creating: str) -> dict[str, Any]:
    """A state with the claim of docker-app-1 and pending VM creates."""
    claim = {"urn": f"{PREFIX}${CLAIM}::docker-app-1", "type": CLAIM, "outputs": {"claim": "ours"}}
    pending = [{"resource": {"urn": f"{PREFIX}${VM}::{name}", "type": VM}, "type": "creating"} for name in creating]
    return {"resources": [claim], "pending_operations": pending}


class Proxmox:
    """A fake Proxmox VE with one guest. Records its removal."""

    def __init__(self, pulumi: FakePulumi) -> None:
        self.guest = Guest(4100, "docker-app-1", "pve01", "qemu", "stopped", ())
        self.claim = "ours"
        self.removed: list[str] = []
        self._pulumi = pulumi

    def guests(self) -> tuple[Guest, ...]:
        return (self.guest,)

    def config(self, _: Guest) -> dict[str, str]:
        return {"description": str(Marker("swarm", "prod", "docker-app-1", self.claim))}

    def wait_unlocked(self, _: Guest, *, timeout: float) -> None:
        pass

    def destroy(self, guest: Guest, *, timeout: float) -> None:
        assert not self._pulumi.command_lines("refresh"), "no record of it remains"
        self.removed.append(guest.name)


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    monkeypatch.setenv("HOME", str(tmp_path))
    fake = FakePulumi(tmp_path)
    fake.state = deployment()
    return fake


@pytest.fixture
def proxmox(pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch) -> Proxmox:
    fake = Proxmox(pulumi)
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: fake)
    return fake


Run = Callable[..., list[str]]


@pytest.fixture
def run(pulumi: FakePulumi) -> Run:
    """Repair stack prod and return the output."""

    def call(*, cancelled: bool = False) -> list[str]:
        messages: list[str] = []
        repair(pulumi.stack, messages.append, cancelled=cancelled)
        return messages

    return call


def lock(pulumi: FakePulumi) -> None:
    process = subprocess.Popen(["true"])
    process.wait()
    folder = pulumi.backend / ".pulumi" / "locks" / "organization" / "swarm" / "prod"
    folder.mkdir(parents=True)
    owner = {"pid": process.pid, "username": "me", "hostname": socket.gethostname()}
    (folder / "0.json").write_text(json.dumps(owner))


def test_repair_clears_the_lock_processes_vms_and_pending_creates_in_order(
    pulumi: FakePulumi, proxmox: Proxmox, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock(pulumi)
    monkeypatch.setattr(sessions, "end_orphans", lambda _: [17, 18] if not proxmox.removed else pytest.fail("late"))
    pulumi.state = deployment("docker-app-1", "docker-app-2")
    messages = run()
    assert [line.split()[0] for line in pulumi.command_lines()] == ["cancel", "refresh"]
    assert proxmox.removed == ["docker-app-1"]
    assert [line.split()[0].rstrip(":") for line in messages] == ["lock", "cleanup", "repair", "refresh", "next"]
    assert "17, 18" in messages[1]
    assert "docker-app-1" in messages[2]
    golden.check(messages[2], "2")
    assert messages[-1] == "next: proxmox-swarm up --stack prod"


def test_repair_only_refreshes_without_a_lock_or_pending_operations(pulumi: FakePulumi, run: Run) -> None:
    assert [line.split()[0].rstrip(":") for line in run()] == ["refresh", "next"]
    assert [line.split()[0] for line in pulumi.command_lines()] == ["refresh"]


def test_repair_excludes_the_nodes_of_an_offline_host(
    pulumi: FakePulumi, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {"pve02": "is offline"})
    pulumi.state = {"resources": [*node_resources("docker-app-1", "pve01"), *node_resources("docker-app-2", "pve02")]}
    golden.check(run()[0], "pve02", "docker-app-2")
    (refreshed,) = pulumi.command_lines()
    assert "--exclude **swarm:index:SwarmCluster$**::docker-app-2" in refreshed and "docker-app-1" not in refreshed


def test_repair_keeps_a_vm_with_another_claim(pulumi: FakePulumi, proxmox: Proxmox, run: Run) -> None:
    pulumi.state = deployment("docker-app-1")
    proxmox.claim = "another"
    run()
    assert proxmox.removed == []


def test_repair_fails_if_the_backend_has_no_state(pulumi: FakePulumi, run: Run) -> None:
    pulumi.environment["PULUMI_BACKEND_URL"] = "file:///nowhere"
    with golden.raises(CommandError, "prod", "file:///nowhere", "PULUMI_BACKEND_URL"):
        run()
    assert pulumi.command_lines() == []


def test_repair_reports_pulumi_errors(pulumi: FakePulumi, run: Run) -> None:
    pulumi.codes, pulumi.stderr = {"refresh": 255}, {"refresh": "error: the stack is currently locked by 1 lock(s)"}
    with pytest.raises(CommandError, match="currently locked"):
        run()


def test_repair_of_the_lab_stack_suggests_make_up(tmp_path: Path) -> None:
    with golden.raises(CommandError, "make up"):
        repair(Stack("lab", tmp_path, {}), print, cancelled=False)
