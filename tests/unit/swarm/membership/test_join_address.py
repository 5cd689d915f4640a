"""A node may join only with its declared address."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

DETECTED = "172.16.0.9"


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"])


def join(world: World, swarm: FakeSwarm, role: str) -> None:
    spec = MemberSpec(world.target("d"), role)
    managers = world.targets("a", "b", "c", *(["d"] if role == "manager" else []))
    lifecycle.reconcile(Swarm(managers, swarm.id, world), spec, join_timeout=60, role_timeout=60)


@pytest.mark.parametrize("role", ["worker", "manager"])
def test_a_join_with_the_wrong_address_is_undone_and_succeeds_once_the_address_is_fixed(
    world: World, swarm: FakeSwarm, role: str
) -> None:
    world["d"].detected_address = DETECTED
    for _run in range(2):
        with golden.raises(JoinFailed, DETECTED, "10.0.0.4"):
            join(world, swarm, role)
        assert world["d"].state == "inactive" and len(swarm.nodes) == 3
        assert sum(node.in_raft for node in swarm.nodes.values()) == 3
    world["d"].detected_address = ""
    join(world, swarm, role)
    assert world.node_of(world["d"]).spec["Availability"] == "active"


def test_a_node_stays_refused_and_drained_if_its_join_cannot_be_undone(world: World, swarm: FakeSwarm) -> None:
    world["d"].detected_address = DETECTED
    failed_calls = []

    def on_call(node: str, call: str) -> None:
        if (node == "d" and call == "swarm_leave") or (call == "node_remove" and not failed_calls):
            failed_calls.append(call)
            raise JoinFailed("removing it", cause="broken off")

    world.on_call = on_call
    with golden.raises(JoinFailed, "d", "10.0.0.4", "172.16.0.9"):
        join(world, swarm, "worker")
    world.on_call = lambda node, call: None
    node = world.node_of(world["d"])
    with golden.raises(JoinFailed, f"docker node rm --force {node.id}"):
        join(world, swarm, "worker")
    assert node.spec["Availability"] == "drain"
    # Follow the error's advice.
    world.engine(world.target("a")).node_remove(node.id, force=True)
    world["d"].detected_address = ""
    join(world, swarm, "worker")
    assert world.node_of(world["d"]).spec["Availability"] == "active"
