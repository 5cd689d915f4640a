from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.unit.setup.conftest import run_on_workstation

__all__ = ["run_on_workstation"]

ROOT = Path(__file__).parents[3]


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project with the example of a production stack, and an empty state folder."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "project").mkdir()
    for name in ("Pulumi.yaml", "Pulumi.prod.yaml"):
        shutil.copy(ROOT / name, tmp_path / "project")
    return tmp_path / "project"
