"""All threads that wait for a swarm's services share one snapshot."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from proxmox_swarm.swarm.services.rollout.watch import watch_of
from tests.unit.swarm.fake.world import World


def test_a_snapshot_is_shared_and_never_older_than_requested(world: World) -> None:
    swarm = world.build(["a"])
    engine = world.engine(world.target("a"))
    start_time = world.now
    with ThreadPoolExecutor(20) as threads:
        seen = list(threads.map(lambda _: watch_of(swarm.id).since(engine, start_time, world.clock), range(20)))
    assert len({id(one) for one in seen}) == 1
    assert sorted(name for _, name, _ in world.calls) == ["nodes", "services", "tasks"]
    later = watch_of(swarm.id).since(engine, world.now, world.clock)
    assert later.at > seen[0].at
