"""A state is moved only where nothing of it can be lost."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.move import move
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi

STATE = {"resources": [{"type": "a", "urn": "b::c"}]}


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    fake = FakePulumi(tmp_path)
    fake.state = STATE
    return fake


def test_the_same_place_by_another_name_keeps_its_state(pulumi: FakePulumi) -> None:
    said: list[str] = []
    move(pulumi.stack, f"file://{pulumi.backend}/", said.append)
    assert pulumi.state == STATE
    golden.check(said[-1])


def test_another_stack_of_the_same_name_stays(pulumi: FakePulumi, tmp_path: Path) -> None:
    other = tmp_path / "other" / ".pulumi" / "stacks" / "swarm" / "prod.json"
    other.parent.mkdir(parents=True)
    other.write_text('{"version": 3, "checkpoint": {"latest": {"resources": [{"type": "x", "urn": "y::z"}]}}}')
    before = other.read_text()
    with golden.raises(CommandError, "prod"):
        move(pulumi.stack, f"file://{tmp_path}/other", print)
    assert (other.read_text(), pulumi.state) == (before, STATE)


def test_what_a_killed_run_left_is_cleared_first(pulumi: FakePulumi, tmp_path: Path) -> None:
    """An import forgets what was being made, and with it the half-made machine."""
    pulumi.state = {**STATE, "pending_operations": [{"type": "creating", "resource": {"urn": "d::e", "type": "f"}}]}
    with pytest.raises(CommandError, match="`proxmox-swarm repair --stack prod`"):
        move(pulumi.stack, f"file://{tmp_path}/other", print)
    assert not (tmp_path / "other").exists()


def test_pulumi_cloud_is_refused(pulumi: FakePulumi) -> None:
    with golden.raises(CommandError, "Pulumi Cloud"):
        move(pulumi.stack, "https://api.pulumi.com", print)
