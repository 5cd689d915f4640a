"""A demotion completes when the node gets its worker certificate. If it restarts before that, it rejoins Raft."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

MANAGERS = ("a", "b", "c")


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build([*MANAGERS, "d", "e"])


def declare(world: World, swarm: FakeSwarm, role: str = "worker") -> MemberState:
    machine = world["e"]
    last = MemberState("ok", "", machine.certificate[1], "manager", "active", {}, machine.engine_id)
    return lifecycle.reconcile(
        Swarm(world.targets(*MANAGERS), swarm.id, world),
        MemberSpec(world.target("e"), role),
        last,
        join_timeout=60,
        role_timeout=60,
    )


def interrupt_demotion(world: World, swarm: FakeSwarm) -> str:
    """Restart dockerd after the node has left Raft, but before it gets its new certificate. Return the node ID."""
    node = world.node_of(world["e"])
    engine = world.engine(world.target("a"))
    engine.node_update(node.id, node.version, {**node.spec, "Role": "worker"})
    while node.in_raft:
        world.pass_time(0.05)
    assert world["e"].certificate[2] == "manager"
    world.restart("e")
    world.pass_time(5)
    assert node.in_raft and world["e"].certificate[2] == "worker"
    return node.id


def test_a_demotion_is_done_when_the_node_has_its_certificate(world: World, swarm: FakeSwarm) -> None:
    state = declare(world, swarm)
    assert (state.verdict, state.role) == ("ok", "worker")
    assert world["e"].certificate[2] == "worker"
    world.restart("e")
    world.pass_time(5)
    assert sum(node.in_raft for node in swarm.nodes.values()) == 4


def test_a_demotion_interrupted_by_a_restart_is_reported(world: World, swarm: FakeSwarm) -> None:
    node_id = interrupt_demotion(world, swarm)
    spec = MemberSpec(world.target("e"), "worker")
    state = lifecycle.observe(Swarm(world.targets(*MANAGERS), swarm.id, world), spec, node_id)
    assert state.verdict == "not_ready"
    golden.check(state.detail)


@pytest.mark.parametrize("role", ["worker", "manager"])
def test_an_interrupted_demotion_is_repaired_by_rejoining(world: World, swarm: FakeSwarm, role: str) -> None:
    former = interrupt_demotion(world, swarm)
    state = declare(world, swarm, role)
    assert (state.verdict, state.role) == ("ok", role) and state.node_id != former
    assert former not in swarm.nodes
    assert sum(node.in_raft for node in swarm.nodes.values()) == (5 if role == "manager" else 4)


def test_a_demotion_in_progress_keeps_the_node_id(world: World, swarm: FakeSwarm) -> None:
    node = world.node_of(world["e"])
    world.engine(world.target("a")).node_update(node.id, node.version, {**node.spec, "Role": "worker"})
    assert declare(world, swarm).node_id == node.id


def test_reconcile_waits_for_the_certificate_of_a_node_that_already_left_raft(world: World, swarm: FakeSwarm) -> None:
    node = world.node_of(world["e"])
    world.engine(world.target("a")).node_update(node.id, node.version, {**node.spec, "Role": "worker"})
    while node.in_raft:
        world.pass_time(0.05)
    assert declare(world, swarm).node_id == node.id
    assert world["e"].certificate[2] == "worker"
