"""A fake swarm that is ready for a test."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.swarm.engine.managers import Swarm
from tests.unit.swarm.fake.world import World


class FakeCluster:
    """Builds a swarm. ``swarm`` is its fake store, and ``handle`` is the argument for the code under test."""

    def __init__(self, world: World, managers: Sequence[str], workers: Sequence[str] = ()) -> None:
        self.world, self.swarm = world, world.build(managers, workers)
        self.handle = Swarm(world.targets(*managers), self.swarm.id, world)
        self.engine = world.engine(world.target(managers[0]))
