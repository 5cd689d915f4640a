"""Recovery never uses a node as a manager if its label forbids it."""

from __future__ import annotations

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery import recover as module
from proxmox_swarm.swarm.engine.errors import RecoveryRefused
from proxmox_swarm.swarm.engine.managers import Swarm
from tests.unit.operations.recovery.lost_stack import SECOND, THIRD, lost_stack

BARRED = {"role": "worker", "labels": {"CAN_BECOME_MANAGER": "false"}}


@pytest.fixture
def lost(tmp_path, monkeypatch):
    return lost_stack(tmp_path, monkeypatch)


def test_the_only_survivor_is_refused_if_it_may_not_manage(lost):
    lost.declare(THIRD, **BARRED)
    with pytest.raises(RecoveryRefused, match=THIRD):
        lost.recover(yes=True)
    assert lost.disks.log == [] and len(lost.raft) == 3


def test_another_manager_is_chosen_although_its_state_is_older(lost):
    lost.world[SECOND].online = True
    lost.disks.positions = {SECOND: (70, 2, 70), THIRD: (71, 2, 71)}
    found = module.survey(Swarm(lost.world.targets(SECOND, THIRD), lost.swarm.id))
    assert [found.survivor(barred).target.node for barred in ((), {THIRD})] == [THIRD, SECOND]


def test_restore_refuses_a_barred_node(lost):
    lost.back_up_and_rebuild()
    lost.declare(THIRD, **BARRED)
    with pytest.raises(CommandError, match=THIRD):
        lost.restore(yes=True)
    assert lost.disks.log == []
