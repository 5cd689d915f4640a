"""``proxmox-swarm unlock`` chooses the unlock key and does not expose it."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery import unlock as module
from proxmox_swarm.project import inventory
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.cluster import autolock
from tests import golden
from tests.unit.state.records import record, state_of

ROOT = Path(__file__).parents[4]
HOST_KEYS = {f"docker-app-{n}": f"ssh-ed25519 {n}" for n in (1, 2, 3)}


@pytest.fixture
def commands(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    """The Pulumi commands that were run. Secrets are returned only with --show-secrets."""
    ran: list[tuple[str, ...]] = []

    def run(self: Stack, *words: str) -> str:
        ran.append(words)
        key, before = ("SWMKEY-1-now", "SWMKEY-1-before") if "--show-secrets" in words else ("[secret]", "[secret]")
        return json.dumps({"clusterId": "c1", "sshHostKeys": HOST_KEYS, "unlockKey": key, "previousUnlockKey": before})

    monkeypatch.setattr(Stack, "run", run)
    monkeypatch.setattr(module, "open_stack", lambda name, project: Stack(name, project, {}))
    return ran


@pytest.fixture
def tried(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The keys passed to ``unlock_managers``."""
    found: list[Any] = []

    def unlock_managers(handle: Any, keys: list[str]) -> list[str]:
        assert [m.node for m in handle.managers] == list(HOST_KEYS) and handle.id == "c1"
        found.append(keys)
        return ["docker-app-2"]

    state = state_of(record(Kind.ROOT, "root", {"clusterId": "c1", "sshHostKeys": HOST_KEYS}))
    monkeypatch.setattr(inventory, "open_stack", lambda *_: SimpleNamespace(state=lambda: state))
    monkeypatch.setattr(autolock, "unlock_managers", unlock_managers)
    return found


def test_unlock_tries_the_current_key_before_the_previous_key(commands: list[Any], tried: list[Any]) -> None:
    assert module.unlock("prod", ROOT, None) == ["docker-app-2"]
    assert tried == [["SWMKEY-1-now", "SWMKEY-1-before"]]
    assert commands == [("stack", "output", "--json", "--show-secrets")]


def test_unlock_with_a_given_key_reads_no_stack_secrets(commands: list[Any], tried: list[Any]) -> None:
    module.unlock("prod", ROOT, "SWMKEY-1-mine")
    assert tried == [["SWMKEY-1-mine"]]
    assert commands == []


def test_no_key_on_standard_input_is_an_error(commands: list[Any], tried: list[Any]) -> None:
    with golden.raises(CommandError):
        module.unlock("prod", ROOT, "")
    assert tried == commands == []


def test_unlock_accepts_a_stack_without_key_outputs(tried: list[Any], monkeypatch: pytest.MonkeyPatch) -> None:
    outputs = {"clusterId": "c1", "sshHostKeys": HOST_KEYS}
    monkeypatch.setattr(Stack, "outputs", lambda *_, **__: outputs)
    monkeypatch.setattr(module, "open_stack", lambda name, project: Stack(name, project, {}))
    module.unlock("prod", ROOT, None)
    assert tried == [["", ""]]
