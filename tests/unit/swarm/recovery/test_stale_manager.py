"""A restored manager's Raft log is set aside only if it does not work and the swarm does not need it."""

import pytest

from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery.stale_manager import set_aside_stale_log
from tests.unit.swarm.fake.quorum_loss import Disks


def repair(world, managers, stopped, node="a"):
    """Return the nodes whose log is set aside while the engines in ``stopped`` are down."""
    swarm, disks, moved = Swarm(world.targets(*managers), world.build(managers, "d").id, world), Disks(world), []
    disks.set_aside = lambda target, _: moved.append(target.node)
    for target in world.targets(*stopped):
        world.stop_engine(target)
        world[target.node].online = target.node == node
        world[target.node].state = "error"
    set_aside_stale_log(swarm, world.target(node), disks)
    return moved


def test_a_crashed_manager_loses_its_log_while_the_others_have_a_quorum(world):
    assert repair(world, "abc", stopped="a") == ["a"]


@pytest.mark.parametrize(("managers", "stopped", "node"), [("abc", "", "a"), ("a", "a", "a"), ("abc", "d", "d")])
def test_a_working_manager_the_only_manager_and_a_worker_are_not_changed(world, managers, stopped, node):
    assert repair(world, managers, stopped, node) == []


def test_the_raft_log_is_kept_without_a_quorum(world):
    with pytest.raises(NoManager):
        repair(world, "abc", stopped="ab")
