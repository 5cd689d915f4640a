from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.lab.pve.support import Cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(tmp_path)


@pytest.fixture
def no_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable the delay before a 401 response."""
    monkeypatch.setattr("proxmox_swarm.lab.pve.server.UNAUTHORIZED_DELAY", 0)
