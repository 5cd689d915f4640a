"""A member that is its swarm's only manager."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import MachineOff, SwarmLocked
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests.unit.swarm.fake.world import World


def test_a_locked_only_manager_needs_the_unlock_command(world: World) -> None:
    swarm = world.build(["a"])
    world["a"].lock = "SWMKEY-1-key"
    world.restart("a")
    spec = MemberSpec(world.target("a"), "manager")
    with pytest.raises(SwarmLocked, match="proxmox-swarm unlock"):
        lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=5, role_timeout=5)


def test_maintenance_does_not_wait_for_a_machine_that_failed_to_start(world: World) -> None:
    swarm = world.build(["a"], ["d"])

    def power_cycle() -> None:
        world["a"].online = False
        raise MachineOff("starting its VM", cause="Cannot allocate memory")

    start_time = world.now
    with pytest.raises(MachineOff):
        maintenance.with_node_drained(
            Swarm(world.targets("a"), swarm.id, world),
            world.target("a"),
            power_cycle,
            drain_timeout=30,
            back_timeout=300,
        )
    assert world.now - start_time < 30
