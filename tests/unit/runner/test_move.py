"""A state is moved only if no data can be lost."""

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


def test_moving_to_the_same_backend_keeps_the_state(pulumi: FakePulumi) -> None:
    messages: list[str] = []
    move(pulumi.stack, f"file://{pulumi.backend}/", messages.append)
    assert pulumi.state == STATE
    golden.check(messages[-1])


def test_another_stack_of_the_same_name_is_not_overwritten(pulumi: FakePulumi, tmp_path: Path) -> None:
    other = tmp_path / "other" / ".pulumi" / "stacks" / "swarm" / "prod.json"
    other.parent.mkdir(parents=True)
    other.write_text('{"version": 3, "checkpoint": {"latest": {"resources": [{"type": "x", "urn": "y::z"}]}}}')
    before = other.read_text()
    with golden.raises(CommandError, "prod"):
        move(pulumi.stack, f"file://{tmp_path}/other", print)
    assert (other.read_text(), pulumi.state) == (before, STATE)


def test_move_is_refused_with_pending_operations(pulumi: FakePulumi, tmp_path: Path) -> None:
    """An import drops pending operations, and with them the only record of an unfinished VM."""
    pulumi.state = {**STATE, "pending_operations": [{"type": "creating", "resource": {"urn": "d::e", "type": "f"}}]}
    with pytest.raises(CommandError, match="`proxmox-swarm repair --stack prod`"):
        move(pulumi.stack, f"file://{tmp_path}/other", print)
    assert not (tmp_path / "other").exists()


def test_pulumi_cloud_is_refused(pulumi: FakePulumi) -> None:
    with golden.raises(CommandError, "Pulumi Cloud"):
        move(pulumi.stack, "https://api.pulumi.com", print)
