"""A workstation on which `setup` runs."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest


@pytest.fixture
def run_on_workstation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Runs a scenario on a :class:`~tests.unit.setup.workstation.Machine`, against the lab's hosts or another topology."""
    from tests.unit.setup import workstation

    home, project = tmp_path / "home", tmp_path / "project"
    home.mkdir()
    project.mkdir()
    (project / "Pulumi.yaml").write_text("name: swarm\n")
    monkeypatch.chdir(project)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("NO_PROXY", "*")
    for name in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    no_stack = SimpleNamespace(exists=lambda: False)  # this workstation has no Pulumi
    monkeypatch.setattr("proxmox_swarm.operations.doctor.open_stack", lambda *_: no_stack)
    (tmp_path / "system.pem").write_text("# The system's own take a seventh of a second to load, for each connection.")
    monkeypatch.setattr("proxmox_swarm.setup.credentials._BUNDLES", [tmp_path / "system.pem"])
    return partial(workstation.run, tmp_path)
