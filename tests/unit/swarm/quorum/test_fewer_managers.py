"""A plan that removes several managers removes them one at a time, offline ones first, and keeps the quorum."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.engine.errors import QuorumAtRisk
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.quorum import reachability
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, Node, World

MANAGERS = ["a", "b", "c"]


def node(world: World, swarm: FakeSwarm, name: str) -> Node:
    return next(n for n in swarm.nodes.values() if n.hostname == name)


def remove(world: World, swarm: FakeSwarm, name: str, *leaving: str) -> None:
    """Delete a member whose last outputs list all three managers."""
    lifecycle.remove(
        Swarm(world.targets(*MANAGERS), swarm.id, world),
        MemberSpec(world.target(name), "manager"),
        node(world, swarm, name).id,
        drain_timeout=30,
        role_timeout=60,
        retiring=world.targets(*leaving),
    )


def demote(world: World, swarm: FakeSwarm, name: str, *leaving: str) -> MemberState:
    """Update a member that is now declared as a worker."""
    found = node(world, swarm, name)
    last = MemberState("ok", "", found.id, "manager", "active", {})
    stay = [other for other in MANAGERS if other not in leaving]
    return lifecycle.reconcile(
        Swarm(world.targets(*stay), swarm.id, world),
        MemberSpec(world.target(name), "worker"),
        last,
        join_timeout=30,
        role_timeout=60,
        retiring=world.targets(*leaving),
    )


def raft(swarm: FakeSwarm) -> set[str]:
    return {n.hostname for n in swarm.nodes.values() if n.in_raft}


@pytest.mark.parametrize("step", [remove, demote])
def test_concurrent_manager_removals_keep_the_quorum(world: World, step: object) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world.allows_quorum_loss = True  # only the product's guard protects the quorum
    with ThreadPoolExecutor(2) as threads:
        done = [threads.submit(step, world, swarm, name, "b", "c") for name in "bc"]  # type: ignore[arg-type]
    assert [future.exception() for future in done] == [None, None]
    assert raft(swarm) == {"a"}
    assert world.quorate(swarm)


@pytest.mark.parametrize(("first", "then"), [("b", "c"), ("c", "b")])
def test_an_offline_and_an_online_manager_can_be_removed_in_either_order(world: World, first: str, then: str) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    world.pass_time(20)
    for name in (first, then):
        remove(world, swarm, name, "b", "c")
    assert {n.hostname for n in swarm.nodes.values()} == {"a", "d"}
    assert world.quorate(swarm)


def test_an_online_manager_is_demoted_after_a_retiring_offline_manager(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    assert demote(world, swarm, "b", "b", "c").role == "worker"
    assert raft(swarm) == {"a"}
    assert node(world, swarm, "c").spec["Role"] == "worker", "it is updated later"


def restart(world: World, swarm: FakeSwarm, name: str, *leaving: str) -> None:
    """Simulate a power cycle or an engine restart of a manager."""
    stay = [other for other in MANAGERS if other not in leaving]
    maintenance.restart_engine(
        world.target(name), world.targets(*stay), lambda: None,
        drain_timeout=30, back_timeout=60, retiring=world.targets(*leaving), access=world,
    )  # fmt: skip


def test_an_online_manager_restarts_after_a_retiring_offline_manager_leaves_raft(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    restart(world, swarm, "b", "c")
    assert raft(swarm) == {"a", "b"}
    assert node(world, swarm, "b").spec["Availability"] == "active"


def test_a_declared_offline_manager_blocks_the_restart_of_another_manager(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    with golden.raises(QuorumAtRisk, "b", "10.0.0.2"):
        restart(world, swarm, "b")
    assert raft(swarm) == set(MANAGERS)


@pytest.mark.parametrize("step", [remove, demote])
def test_a_declared_offline_manager_blocks_the_removal_or_demotion_of_another_manager(
    world: World, step: object
) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    with golden.raises(QuorumAtRisk, "1 of 2", "2") as refused:
        step(world, swarm, "b", "b")  # type: ignore[operator]
    golden.check(refused.value.hint, "c")
    assert raft(swarm) == set(MANAGERS)


@pytest.mark.parametrize("step", [remove, demote, restart])
def test_a_manager_that_just_failed_does_not_count_toward_the_quorum(world: World, step: object) -> None:
    """The leader still lists it as reachable, and the engines would allow the loss of the quorum."""
    swarm = world.build(MANAGERS, ["d"])
    world.allows_quorum_loss, world.detection_delay = True, 4.0
    world["c"].online = False
    with golden.raises(QuorumAtRisk, "c"):
        step(world, swarm, "b")  # type: ignore[operator]
    assert raft(swarm) == set(MANAGERS)
    assert node(world, swarm, "b").spec["Availability"] == "active"


@pytest.mark.parametrize("step", [remove, restart])
def test_a_manager_that_fails_during_the_drain_does_not_count_toward_the_quorum(world: World, step: object) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world.allows_quorum_loss, world.detection_delay = True, 4.0

    def die(_: str, call: str) -> None:
        world["c"].online = world["c"].online and call != "node_update"

    world.on_call = die
    with golden.raises(QuorumAtRisk, "c"):
        step(world, swarm, "b")  # type: ignore[operator]
    assert raft(swarm) == set(MANAGERS)


@pytest.mark.parametrize("step", [remove, demote, restart])
def test_a_retiring_offline_manager_leaves_first_even_if_the_leader_lists_it_as_reachable(
    world: World, step: object
) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world.allows_quorum_loss, world.detection_delay = True, 4.0
    world["c"].online = False
    step(world, swarm, "b", "b", "c")  # type: ignore[operator]
    assert world.quorate(swarm) and not node(world, swarm, "c").in_raft


def test_the_ghost_of_a_rebuilt_manager_does_not_count_toward_the_quorum(world: World) -> None:
    """The new machine responds at the ghost's address, so the leader lists both as reachable (moby#34722)."""
    swarm = world.build(MANAGERS, ["d"])
    world.allows_quorum_loss = True
    ghost = node(world, swarm, "c").id
    world.rebuild("c")
    world.engine(world.target("c")).swarm_join(
        {"AdvertiseAddr": "10.0.0.3:2377", "RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("manager")}
    )
    world.pass_time(5)
    assert len(raft(swarm)) == 3 and swarm.nodes[ghost].in_raft
    with golden.raises(QuorumAtRisk, "b", "10.0.0.2"):
        restart(world, swarm, "b")


def test_a_manager_unreachable_only_from_the_client_counts_after_the_detection_timeout(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])

    def refuse(name: str, call: str) -> None:
        if name == "c":
            raise Unreachable(f"asking for {call}", target=name, cause="no route to host")

    world.on_call = refuse
    start_time = world.now
    remove(world, swarm, "b")
    assert raft(swarm) == {"a", "c"}
    assert world.now - start_time > reachability.DETECTION_TIMEOUT


def test_a_demoted_offline_manager_leaves_raft_and_returns_as_a_worker(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["c"].online = False
    with pytest.raises(Unreachable, match=r"c \(10.0.0.3\)"):
        demote(world, swarm, "c", "c")
    assert raft(swarm) == {"a", "b"}
    world["c"].online = True
    world["c"].certificate = (swarm.id, node(world, swarm, "c").id, "worker")  # the managers issue a new one
    assert demote(world, swarm, "c", "c").verdict == "ok"


def test_an_offline_worker_is_not_updated(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    world["d"].online = False
    with pytest.raises(Unreachable):
        demote(world, swarm, "d")
    assert not [call for call in world.calls if call[1] == "node_update"]
