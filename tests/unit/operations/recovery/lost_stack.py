"""A fake stack whose swarm has lost two of its three managers."""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.operations.recovery import recover as module
from proxmox_swarm.operations.recovery.recover import Choices
from proxmox_swarm.operations.recovery.restore import restore
from proxmox_swarm.project import inventory
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import Settings
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.engine import lock, managers
from proxmox_swarm.swarm.recovery import force_new_cluster as steps
from proxmox_swarm.swarm.recovery import restore as restoring
from proxmox_swarm.swarm.recovery.backup_file import Contents, Manifest, write_backup
from tests.unit.state.records import record, state_of
from tests.unit.swarm.fake.quorum_loss import Disks
from tests.unit.swarm.fake.world import FakeSwarm, World, in_world

ROOT = Path(__file__).parents[4]
FIRST, SECOND, THIRD = MANAGERS = ("docker-app-1", "docker-app-2", "docker-app-3")
VM_ID = {FIRST: 4100, SECOND: 4101, THIRD: 4102}


class Lost:
    """A swarm with two of three managers offline, its settings and recorded state, and the command's output."""

    def __init__(self, folder: Path) -> None:
        self.settings: Settings = read_settings(ROOT, "prod")
        self.world = World([])
        for node in self.settings.nodes.values():
            self.world.add(node.name, node.address)
        self.disks = Disks(self.world)
        self.swarm: FakeSwarm = self.world.build(MANAGERS, ["docker-infra-1"])
        for name in (FIRST, SECOND):
            self.world[name].online = False
        self.power = dict.fromkeys(VM_ID.values(), "stopped")
        self.recorded = {name: {"role": "manager", "vmId": vm_id} for name, vm_id in VM_ID.items()}
        self.keys = {name: self.world.target(name).host_key for name in self.settings.nodes}
        self.addresses = {name: self.world.target(name).address for name in self.settings.nodes}
        self.file = folder / "kept.backup"
        self.messages: list[str] = []
        self.prompts: list[str] = []
        self.during_prompt: Callable[[], None] = lambda: None
        self.answer = self.swarm.id[:4]

    def outputs(self) -> dict[str, Any]:
        nodes = [{"name": name, "address": self.addresses[name], **node} for name, node in self.recorded.items()]
        return {
            "clusterId": self.swarm.id,
            "sshUser": self.world.target(FIRST).user,
            "sshHostKeys": self.keys,
            "nodes": nodes,
        }

    def declare(self, name: str, **change: Any) -> None:
        """Change a node's settings after the last `up`. Without changes, remove the node."""
        nodes = dict(self.settings.nodes)
        if change:
            nodes[name] = nodes[name].model_copy(update=change)
        else:
            del nodes[name]
        self.settings = replace(self.settings, nodes=nodes)

    def ask(self, question: str) -> str:
        self.prompts.append(question)
        self.during_prompt()
        return self.answer

    def recover(self, **chosen: Any) -> None:
        module.recover("prod", ROOT, self.file, Choices(**chosen), self.messages.append, self.ask)

    def restore(self, **chosen: Any) -> None:
        restore("prod", ROOT, self.file, THIRD, Choices(**chosen), self.messages.append, self.ask)

    def back_up_and_rebuild(self) -> None:
        """Back up the last manager, then replace it with an empty machine."""
        identity = self.world[THIRD].certificate
        assert identity is not None
        content = f"state of {THIRD}".encode()
        digest = hashlib.sha256(content).hexdigest()
        contents = {"services": 1, "networks": 1, "secrets": 1, "configs": 1, "nodes": 4}
        manifest = Manifest(
            self.swarm.id, THIRD, self.addresses[THIRD], identity[1], "29", "2026-01-01", 50, False, contents, digest
        )
        write_backup(self.file, Contents(manifest, content), None)
        self.world.rebuild(THIRD)

    @property
    def raft(self) -> list[str]:
        return sorted(node.hostname for node in self.swarm.nodes.values() if node.in_raft)

    @property
    def text(self) -> str:
        return "\n".join(self.messages)


def lost_stack(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Lost:
    """Create a fake stack, and patch ``recover``, ``restore`` and ``backup`` to use it."""
    lost = Lost(folder)
    monkeypatch.setattr(lock, "lock_folder", lambda: folder)
    monkeypatch.setattr(managers, "_last", {})
    monkeypatch.setattr(inventory, "read_settings", lambda project, stack: lost.settings)
    monkeypatch.setattr(inventory, "open_stack", lambda name, project: Stack(name, project, {}))
    monkeypatch.setattr(Stack, "state", lambda _: state_of(record(Kind.ROOT, "root", lost.outputs())))
    monkeypatch.setattr(Stack, "outputs", lambda *_, **__: lost.outputs())
    monkeypatch.setattr(
        machines,
        "power_of",
        lambda vm_ids, *_, **__: {name: lost.power.get(vm_id, "absent") for name, vm_id in vm_ids.items()},
    )
    fakes = {"access": lost.world, "files": lost.disks}
    monkeypatch.setattr(module, "survey", in_world(functools.partial(module.survey, files=lost.disks), lost.world))
    monkeypatch.setattr(module.homing, "other_copies", in_world(module.homing.other_copies, lost.world))
    monkeypatch.setattr(restoring, "put", functools.partial(restoring.put, **fakes))
    for name in ("force", "finish"):
        monkeypatch.setattr(steps, name, functools.partial(getattr(steps, name), **fakes))
    monkeypatch.setattr(steps, "was_forced", functools.partial(steps.was_forced, access=lost.world))
    monkeypatch.setattr(steps, "abort", functools.partial(steps.abort, files=lost.disks))
    return lost
