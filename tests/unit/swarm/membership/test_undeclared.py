from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import QuorumAtRisk
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import undeclared
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

DECLARED = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


@pytest.fixture
def world() -> World:
    return World(["a", "b", "c", "stranger"])


def build(world: World, role: str = "worker") -> FakeSwarm:
    others = ["stranger"] if role == "manager" else []
    return world.build(["a", "b", "c", *others], [] if others else ["stranger"])


def remove(world: World, swarm: FakeSwarm, ids: list[str], declared: list[str] = DECLARED) -> list[str]:
    return undeclared.remove(
        Swarm(world.targets("a", "b", "c"), swarm.id, world), ids, declared, drain_timeout=60, role_timeout=60
    )


@pytest.mark.parametrize("role", ["worker", "manager"])
def test_an_undeclared_worker_or_manager_is_found_and_removed(world: World, role: str) -> None:
    swarm = build(world, role)
    found = undeclared.find(Swarm(world.targets("a", "b", "c"), swarm.id, world), DECLARED)
    node_id = world["stranger"].certificate[1]
    assert found == [{"id": node_id, "hostname": "stranger", "address": "10.0.0.4", "role": role}]
    (message,) = remove(world, swarm, [node_id])
    assert "stranger" in message and "10.0.0.4" in message
    assert node_id not in swarm.nodes
    assert sum(node.in_raft for node in swarm.nodes.values()) == 3
    assert undeclared.find(Swarm(world.targets("a"), swarm.id, world), DECLARED) == []


def test_a_node_that_has_since_been_declared_is_not_removed(world: World) -> None:
    swarm = build(world)
    node_id = world["stranger"].certificate[1]
    assert remove(world, swarm, [node_id], [*DECLARED, "10.0.0.4"]) == []
    members = [node_id]
    assert undeclared.find(Swarm(world.targets("a"), swarm.id, world), DECLARED, members) == []
    assert node_id in swarm.nodes


def test_a_node_without_an_address_is_not_treated_as_undeclared(world: World) -> None:
    swarm = build(world)
    node = swarm.nodes[world["stranger"].certificate[1]]
    node.address = ""
    assert undeclared.find(Swarm(world.targets("a"), swarm.id, world), DECLARED) == []
    assert remove(world, swarm, [node.id]) == []


def test_removing_an_undeclared_manager_is_refused_if_it_risks_the_quorum(world: World) -> None:
    swarm = world.build(["a", "b", "stranger"], ["c"])
    world["b"].online = False
    world.pass_time(30)
    node_id = world["stranger"].certificate[1]
    with golden.raises(QuorumAtRisk, "1 of 2"):
        remove(world, swarm, [node_id])
    assert swarm.nodes[node_id].in_raft


def test_find_returns_none_if_no_manager_responds(world: World) -> None:
    swarm = build(world)
    for name in ("a", "b", "c"):
        world[name].online = False
    assert undeclared.find(Swarm(world.targets("a", "b", "c"), swarm.id, world), DECLARED) is None
