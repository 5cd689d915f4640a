"""Settings and programs written for the released code still declare the same machines and services."""

from __future__ import annotations

import os

import pytest

from proxmox_swarm.proxmox.endpoint import PLACEHOLDER_TOKEN
from tests.upgrade.compare import changes, recorded
from tests.upgrade.engine import config_of, run
from tests.upgrade.released import RECORD, ROOT

REGISTERED = recorded("registered.json.gz")


@pytest.fixture(autouse=True)
def _environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [
        name for name in os.environ if name.startswith("PROXMOX_SWARM_") and name != "PROXMOX_SWARM_DOCKER_CLI"
    ]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(RECORD / "settings"))
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", PLACEHOLDER_TOKEN)  # as the released command set it for a preview


@pytest.mark.parametrize("stack", sorted(REGISTERED))
def test_released_settings_register_the_same_resources(stack: str) -> None:
    """``every-key`` sets every released key. ``minimal`` sets only the keys without a default."""
    new = run(ROOT, config_of(RECORD / "settings" / f"Pulumi.{stack}.yaml"), stack)
    assert new.error is None
    assert changes(REGISTERED[stack], new) == []


def test_a_custom_program_for_the_release_registers_the_same_resources() -> None:
    new = run(RECORD / "app", config_of(RECORD / "app" / "Pulumi.app.yaml"), "app")
    assert new.error is None
    assert changes(recorded("program.json.gz")["app"], new) == []
