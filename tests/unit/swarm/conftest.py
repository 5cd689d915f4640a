from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.swarm.engine import managers
from proxmox_swarm.swarm.services.rollout import watch
from tests.unit.swarm.fake.world import World


@pytest.fixture(autouse=True)
def isolated_locks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each test its own locks and caches."""
    monkeypatch.setenv("PROXMOX_SWARM_LOCKS", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(managers, "_last", {})
    monkeypatch.setattr(watch, "_watches", {})


@pytest.fixture
def world() -> World:
    """Return machines for three managers and two workers, not yet in a swarm, and the undeclared machine x."""
    return World(["a", "b", "c", "d", "e", "x"])
