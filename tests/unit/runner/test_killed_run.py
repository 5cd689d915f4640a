from __future__ import annotations

import json
import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.killed_run import release_lock
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.state import State
from tests import golden

ROOT = Path(__file__).parents[3]


def wait_for(condition: Callable[[], bool]) -> None:
    limit = time.monotonic() + 10
    while not condition():
        assert time.monotonic() < limit
        time.sleep(0.01)


# -- the lock ----------------------------------------------------------------------------------------------------------

PROJECT = "swarm"


class LockedStack(Stack):
    """A stack with locks in a file backend. Its subcommands are recorded, not run."""

    def __init__(self, folder: Path) -> None:
        (folder / "Pulumi.yaml").write_text(f"name: {PROJECT}\nruntime: python\n")
        super().__init__("lab", folder, {"PULUMI_BACKEND_URL": f"file://{folder / 'state'}"})
        self.folder = folder / "state" / ".pulumi" / "locks" / "organization" / PROJECT / "lab"
        self.ran: list[tuple[str, ...]] = []

    def add_lock(self, pid: int, hostname: str = "") -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        lock = {
            "pid": pid,
            "username": "root",
            "hostname": hostname or socket.gethostname(),
            "timestamp": "2026-11-21T10:18:19.295236011Z",
        }
        name = f"{len(list(self.folder.iterdir()))}.json"
        (self.folder / name).write_text(json.dumps(lock))
        (self.folder / f"{name}.attrs").write_text('{"user.cache_control":""}')

    def run(self, *words: str) -> str:
        self.ran.append(words)
        return ""


@pytest.fixture
def stack(tmp_path: Path) -> LockedStack:
    return LockedStack(tmp_path)


@pytest.fixture
def cli(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A running process named `pulumi`."""
    program = tmp_path / "pulumi"
    shutil.copy(shutil.which("sleep") or "/bin/sleep", program)
    process = subprocess.Popen([program, "60"])
    yield process
    process.kill()
    process.wait(timeout=5)


def dead_pid() -> int:
    process = subprocess.Popen(["true"])
    process.wait()
    return process.pid


def test_cancel_is_not_run_without_a_lock(stack: LockedStack) -> None:
    release_lock(stack)
    assert stack.ran == []


def test_the_lock_of_a_running_process_is_kept(stack: LockedStack, cli: subprocess.Popen[bytes]) -> None:
    stack.add_lock(cli.pid)
    with golden.raises(
        CommandError, "root", str(cli.pid), volatile=rf"\b{cli.pid}\b|\b{re.escape(socket.gethostname())}\b"
    ):
        release_lock(stack)
    assert stack.ran == []


def test_a_stale_lock_is_cancelled(stack: LockedStack) -> None:
    stack.add_lock(dead_pid())
    release_lock(stack)
    assert stack.ran == [("cancel", "--yes")]


def test_the_lock_of_a_zombie_process_is_cancelled(stack: LockedStack, cli: subprocess.Popen[bytes]) -> None:
    stack.add_lock(cli.pid)
    cli.kill()
    wait_for(lambda: Path(f"/proc/{cli.pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z")
    release_lock(stack)
    assert stack.ran == [("cancel", "--yes")]


def test_a_lock_whose_pid_was_reused_is_cancelled(stack: LockedStack) -> None:
    stack.add_lock(os.getpid())
    release_lock(stack)
    assert stack.ran == [("cancel", "--yes")]


def test_no_lock_is_cancelled_while_one_owner_is_running(stack: LockedStack, cli: subprocess.Popen[bytes]) -> None:
    """`pulumi cancel` removes every lock, including those of running processes."""
    for pid in (dead_pid(), cli.pid, dead_pid()):
        stack.add_lock(pid)
    with golden.raises(CommandError, str(cli.pid), volatile=rf"\b{cli.pid}\b|\b{re.escape(socket.gethostname())}\b"):
        release_lock(stack)
    assert stack.ran == []


def test_a_lock_of_another_machine_is_kept(stack: LockedStack) -> None:
    pid = dead_pid()
    stack.add_lock(pid, hostname="elsewhere")
    with golden.raises(CommandError, "root", "elsewhere", str(pid), volatile=rf"\b{pid}\b"):
        release_lock(stack)
    assert stack.ran == []


# -- machines ----------------------------------------------------------------------------------------------------------

VM = "proxmoxve:index/vmLegacy:VmLegacy"
PARENT = "urn:pulumi:prod::swarm::swarm:index:SwarmCluster$swarm:index:VirtualMachine"
CLAIM = "c1a1m"


def urn(name: str, kind: str = VM) -> str:
    return f"{PARENT}${kind}::{name}"


def state(*pending: dict[str, Any], recorded: tuple[dict[str, Any], ...] = ()) -> dict[str, Any]:
    claim = "pulumi-python:dynamic/swarm:Claim"
    resources = [
        {"urn": urn("docker-app-1", claim), "type": claim, "outputs": {"claim": CLAIM}},
        {"urn": urn("docker-app-2", claim), "type": claim, "inputs": {}},
        {"urn": "urn:pulumi:prod::swarm::pulumi:pulumi:Stack::swarm-prod", "type": "pulumi:pulumi:Stack"},
        *recorded,
    ]
    return {"resources": resources, "pending_operations": list(pending)}


def pending(name: str, kind: str = "creating", of: str = VM) -> dict[str, Any]:
    return {"resource": {"urn": urn(name, of), "type": of, "inputs": {}}, "type": kind}


class Proxmox:
    """A fake Proxmox VE that has guests with descriptions, and records the operations in order."""

    def __init__(self) -> None:
        self.descriptions: dict[Guest, str] = {}
        self.done: list[tuple[str, str, float]] = []
        self.read: list[str] = []
        self.waited: list[tuple[set[str], set[int], float]] = []

    def add_guest(self, vm_id: int, name: str, description: str) -> None:
        self.descriptions[Guest(vm_id, name, "pve01", "qemu", "stopped", ())] = description

    def guests(self) -> tuple[Guest, ...]:
        return tuple(self.descriptions)

    def config(self, guest: Guest) -> dict[str, str]:
        self.read.append(guest.name)
        return {"description": self.descriptions[guest]}

    def wait_unlocked(self, guest: Guest, *, timeout: float) -> None:
        self.done.append(("unlocked", guest.name, timeout))

    def destroy(self, guest: Guest, *, timeout: float) -> None:
        self.done.append(("destroy", guest.name, timeout))

    def wait_for_tasks(self, hosts: Collection[str], vm_ids: Collection[int], *, timeout: float) -> None:
        self.waited.append((set(hosts), set(vm_ids), timeout))


@pytest.fixture(scope="module")
def settings() -> Settings:
    file = ROOT / "Pulumi.prod.yaml"
    return load(read_stack_file(file, PROJECT), project=PROJECT, stack="prod", base=ROOT)


@pytest.fixture
def proxmox(monkeypatch: pytest.MonkeyPatch) -> Proxmox:
    fake = Proxmox()
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: fake)
    return fake


def marked(claim: str = CLAIM, node: str = "docker-app-1") -> str:
    return str(Marker("swarm", "prod", node, claim))


def test_an_unfinished_vm_of_the_stack_is_removed_once_it_is_unlocked(proxmox: Proxmox, settings: Settings) -> None:
    proxmox.add_guest(4100, "docker-app-1", marked())
    assert machines.remove_unfinished(State(state(pending("docker-app-1"))), settings) == ["docker-app-1"]
    boot = settings.deadlines.boot
    assert proxmox.done == [("unlocked", "docker-app-1", boot), ("destroy", "docker-app-1", boot)]


def test_an_unfinished_vm_without_a_listed_name_is_found_by_its_id(proxmox: Proxmox, settings: Settings) -> None:
    """If the VM remained, the next run would treat it as complete."""
    proxmox.add_guest(4100, "", marked())
    proxmox.add_guest(4200, "", "")
    creating = pending("docker-app-1")
    creating["resource"]["inputs"] = {"vmId": 4100.0}
    assert machines.remove_unfinished(State(state(creating)), settings) == ["docker-app-1"]
    assert [step for step, _, _ in proxmox.done] == ["unlocked", "destroy"]
    assert len(proxmox.read) == 1, "no other is queried"


@pytest.mark.parametrize(
    "description",
    ["", "a VM of somebody else", marked("another-claim")],
    ids=["no description", "foreign description", "a claim that state does not hold"],
)
def test_a_machine_without_a_claim_in_state_is_not_touched(
    proxmox: Proxmox, settings: Settings, description: str
) -> None:
    proxmox.add_guest(4100, "docker-app-1", description)
    assert machines.remove_unfinished(State(state(pending("docker-app-1"))), settings) == []
    assert proxmox.done == []


def test_a_vm_without_a_pending_create_is_not_queried(proxmox: Proxmox, settings: Settings) -> None:
    proxmox.add_guest(4101, "docker-app-2", marked())
    proxmox.add_guest(100, "web", "")
    assert machines.remove_unfinished(State(state(pending("docker-app-1"))), settings) == []
    assert proxmox.read == []


@pytest.mark.parametrize("operation", ["updating", "deleting", "reading", "importing"])
def test_pending_operations_other_than_create_remove_no_vm(
    proxmox: Proxmox, settings: Settings, operation: str
) -> None:
    proxmox.add_guest(4700, "docker-infra-1-data", marked())
    assert machines.remove_unfinished(State(state(pending("docker-infra-1-data", operation))), settings) == []
    assert proxmox.done == []


def test_a_holder_vm_in_the_state_is_never_removed(proxmox: Proxmox, settings: Settings) -> None:
    """A replacement could not be created with the same ID, so the existing VM is the old one, with the data."""
    proxmox.add_guest(4700, "docker-infra-1-data", marked())
    recorded = ({"urn": urn("docker-infra-1-data"), "type": VM, "outputs": {}},)
    assert machines.remove_unfinished(State(state(pending("docker-infra-1-data"), recorded=recorded)), settings) == []
    assert proxmox.done == []


@pytest.mark.parametrize("mark", ["pendingReplacement", "delete"])
def test_an_unfinished_replacement_vm_is_removed(proxmox: Proxmox, settings: Settings, mark: str) -> None:
    proxmox.add_guest(4100, "docker-app-1", marked())
    recorded = ({"urn": urn("docker-app-1"), "type": VM, "outputs": {}, mark: True},)
    assert machines.remove_unfinished(State(state(pending("docker-app-1"), recorded=recorded)), settings) == [
        "docker-app-1"
    ]


def test_proxmox_is_not_queried_without_a_pending_vm(settings: Settings, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise AssertionError("asked")

    monkeypatch.setattr(machines, "open_client", refuse)
    assert machines.remove_unfinished(State(state()), settings) == []
    other = pending("docker-app-1", of="pulumi-python:dynamic/swarm:Member")
    assert machines.remove_unfinished(State(state(other)), settings) == []
    assert machines.remove_unfinished(State(), settings) == []


def test_wait_for_tasks_covers_recorded_and_pending_vms(proxmox: Proxmox, settings: Settings) -> None:
    """Offline hosts are skipped. The wait comes before the VMs are listed."""
    recorded = tuple(
        {"urn": urn(str(vm_id)), "type": VM, "inputs": {"nodeName": host}, "outputs": {"vmId": vm_id, "nodeName": host}}
        for host, vm_id in (("pve01", 4100), ("pve01", 4101), ("pve03", 4102))
    )
    creating = pending("docker-infra-1")
    creating["resource"]["inputs"] = {"vmId": 4200, "nodeName": "pve02"}
    machines.wait_for_tasks(State(state(creating, recorded=recorded)), settings, {"pve03": "offline"})
    assert proxmox.waited == [({"pve01", "pve02"}, {4100, 4101, 4102, 4200}, settings.deadlines.boot)]
    machines.wait_for_tasks(State(state()), settings)
    assert len(proxmox.waited) == 1


def test_the_state_lists_every_pending_operation() -> None:
    found = [
        resource.urn for resource in State(state(pending("docker-app-1"), pending("docker-app-2", "updating"))).pending
    ]
    assert found == [urn("docker-app-1"), urn("docker-app-2")]
    assert State().pending == []
