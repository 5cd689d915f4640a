"""The number of engine calls needed to add a worker does not grow with the swarm."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.lifecycle import reconcile
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests.unit.swarm.fake.world import World

#: The maximum ratio of calls in the large swarm to calls in the small one.
MAX_CALL_RATIO = 1.2


def calls_to_add_a_worker(nodes: int) -> list[tuple[str, str]]:
    """Return the engine requests, as (node, method), that add a worker to ``nodes`` nodes with three managers."""
    managers = ["m1", "m2", "m3"]
    others = [f"w{number}" for number in range(nodes - len(managers))]
    world = World([*managers, *others, "new"])
    swarm = world.build(managers, others)
    reconcile(
        Swarm(world.targets(*managers), swarm.id, world),
        MemberSpec(world.target("new"), "worker", labels={"storage": "ssd"}),
        join_timeout=120,
        role_timeout=120,
    )
    return [(node, method) for node, method, _ in world.calls]


def test_the_calls_to_add_a_worker_do_not_grow_with_the_swarm() -> None:
    small, large = calls_to_add_a_worker(7), calls_to_add_a_worker(30)
    assert len(large) <= MAX_CALL_RATIO * len(small), large
