"""A node enters maintenance only if the others can continue, and returns to its previous availability."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.engine.errors import DrainTimeout, EngineError, LockBusy, NoManager, QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import maintenance, manual_drain
from tests import golden
from tests.unit.swarm.fake.world import ELECTION, World

TIMEOUTS = {"drain_timeout": 30, "back_timeout": 60}


def restart(world: World, name: str, log: list[str]) -> None:
    """Simulate a restart of dockerd."""
    machine = world[name]
    log.append(world.node_of(machine).spec["Availability"])
    machine.state = "pending"
    world.events.append((world.now + 3, lambda: setattr(machine, "state", "active")))


@pytest.mark.parametrize("name", ["a", "c", "d"])
def test_a_node_is_drained_restarted_and_reactivated(world: World, name: str) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    world.node_of(world[name]).tasks = [{"ID": "t", "ServiceID": "web", "Status": {"State": "running"}, "ends": True}]
    log: list[str] = []
    maintenance.restart_engine(
        world.target(name), world.targets("a", "b", "c"), lambda: restart(world, name, log), access=world, **TIMEOUTS
    )
    node = world.node_of(world[name])
    assert log == ["drain"] and node.spec["Availability"] == "active"
    assert sum(n.in_raft for n in swarm.nodes.values()) == 3


def test_the_leader_stays_stopped_until_a_new_leader_is_elected(world: World) -> None:
    """If it returned sooner, the others would still treat it as the leader, and it would forward their requests."""
    swarm = world.build(["a", "b", "c"], ["d"])
    world.leader = "a"
    seen: list[tuple[str, bool]] = []
    start_time = world.now
    run_maintenance(world, swarm.id, "a", lambda: seen.append((world.leader, world["a"].engine_up)))
    assert seen == [("b", False)] and world["a"].engine_up
    assert world.now - start_time > ELECTION
    assert world.node_of(world["a"]).spec["Availability"] == "active"


def test_the_leader_of_two_managers_does_not_wait_for_an_election(world: World) -> None:
    """Raft needs both votes of two managers, so the other one cannot become the leader alone."""
    swarm = world.build(["a", "b"], ["d"])
    world.leader = "a"
    seen: list[bool] = []
    run_maintenance(world, swarm.id, "a", lambda: seen.append(world["a"].engine_up))
    assert seen == [True]


@pytest.mark.parametrize("reason", ["no leader is elected", "the operation fails"])
def test_the_leader_is_started_again_after_a_failure(world: World, reason: str) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    world.leader = "a"

    def action() -> None:
        raise SwarmError("restarting", target="a", cause="broken")

    if reason == "no leader is elected":
        world.on_call = lambda *_: setattr(world, "leader", "" if not world["a"].engine_up else "a")
    with pytest.raises(SwarmError) as failed:
        run_maintenance(world, swarm.id, "a", action)
    assert (failed.value.cause == "broken") is (reason != "no leader is elected")
    golden.check(failed.value, "a")
    assert world["a"].engine_up
    assert world.node_of(world["a"]).spec["Availability"] == "active"


def test_a_node_that_was_drained_before_stays_drained(world: World) -> None:
    world.build(["a"], ["d"])
    world.node_of(world["d"]).spec["Availability"] = "drain"
    log: list[str] = []
    maintenance.restart_engine(
        world.target("d"), world.targets("a"), lambda: restart(world, "d", log), access=world, **TIMEOUTS
    )
    assert world.node_of(world["d"]).spec["Availability"] == "drain"


def test_a_node_outside_a_swarm_is_restarted_directly(world: World) -> None:
    done: list[bool] = []
    maintenance.restart_engine(
        world.target("d"), world.targets("a"), lambda: done.append(True), access=world, **TIMEOUTS
    )
    assert done == [True]


@pytest.mark.parametrize("name", ["b", "d"])
def test_restarting_a_stopped_engine_waits_for_the_cluster_lock(world: World, name: str) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    world[name].engine_up = False
    log: list[str] = []

    def restarted() -> None:
        maintenance.restart_engine(
            world.target(name),
            world.targets("a", "b", "c"),
            lambda: restart(world, name, log),
            access=world,
            **TIMEOUTS,
        )

    with ThreadPoolExecutor(1) as thread:
        with cluster_lock(swarm.id, "work of somebody else"):
            done = thread.submit(restarted)
            time.sleep(0.1)
            assert log == []
            world[name].engine_up = True
        done.result()
    assert log == ["drain"]


def test_a_stopped_engine_is_restarted_if_the_cluster_lock_is_free(world: World) -> None:
    world.build(["a", "b", "c"], ["d"])
    world["b"].engine_up = False
    done: list[bool] = []
    maintenance.restart_engine(
        world.target("b"), world.targets("a", "b", "c"), lambda: done.append(True), access=world, **TIMEOUTS
    )
    assert done == [True]


def test_manager_maintenance_is_refused_while_another_manager_is_down(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world["c"].online = False
    done: list[bool] = []
    with golden.raises(QuorumAtRisk, "b", "10.0.0.2"):
        maintenance.with_node_drained(
            Swarm(world.targets("a", "b", "c"), swarm.id, world),
            world.target("b"),
            lambda: done.append(True),
            **TIMEOUTS,
        )
    assert not done and world.node_of(world["b"]).spec["Availability"] == "active"


def test_refused_maintenance_names_the_offline_manager_and_the_command_to_run(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world["c"].online = False
    with golden.raises(QuorumAtRisk, "b", "10.0.0.2") as refused:
        run_maintenance(world, swarm.id, "b", lambda: None)
    golden.check(refused.value.hint, "up", "c")


def run_maintenance(world: World, cluster_id: str, name: str, action: Callable[[], None]) -> None:
    target = world.target(name)
    maintenance.with_node_drained(Swarm(world.targets("a", "b", "c"), cluster_id, world), target, action, **TIMEOUTS)


def test_workers_can_be_in_maintenance_concurrently(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    barrier = threading.Barrier(2, timeout=20)  # each waits until the other is also in maintenance
    with ThreadPoolExecutor(2) as threads:
        done = [
            threads.submit(run_maintenance, world, swarm.id, name, lambda: barrier.wait() and None) for name in "de"
        ]
    assert [future.result() for future in done] == [None, None]
    assert {node.spec["Availability"] for node in swarm.nodes.values()} == {"active"}


@pytest.mark.parametrize("other", ["b", "d"])
def test_manager_maintenance_blocks_maintenance_of_other_nodes(world: World, other: str) -> None:
    """This includes workers, which would otherwise register again during a leader change."""
    swarm = world.build(["a", "b", "c"], ["d"])
    refused: list[Exception] = []

    def meanwhile() -> None:
        with ThreadPoolExecutor(1) as thread:
            try:
                thread.submit(run_maintenance, world, swarm.id, other, lambda: pytest.fail("both are out")).result()
            except LockBusy as error:
                refused.append(error)

    run_maintenance(world, swarm.id, "a", meanwhile)
    assert len(refused) == 1
    golden.check(refused[0], "10.0.0.1", volatile=rf"\b{os.getpid()}\b(?! s)")


def test_an_engine_with_an_unknown_role_waits_for_manager_maintenance(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    maintained: list[str] = []

    def meanwhile() -> None:
        world["d"].online = False
        with ThreadPoolExecutor(1) as thread, pytest.raises(LockBusy):
            thread.submit(run_maintenance, world, swarm.id, "d", lambda: maintained.append("d")).result()
        world["d"].online = True

    run_maintenance(world, swarm.id, "a", meanwhile)
    assert not maintained


def test_the_only_manager_may_restart(world: World) -> None:
    world.build(["a"], ["d"])
    log: list[str] = []
    maintenance.restart_engine(
        world.target("a"), world.targets("a"), lambda: restart(world, "a", log), access=world, **TIMEOUTS
    )
    assert log == ["drain"] and world.node_of(world["a"]).spec["Availability"] == "active"


def test_a_failed_action_restores_the_availability(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])

    def fails() -> None:
        raise RuntimeError("no")

    with pytest.raises(RuntimeError, match="no"):
        maintenance.with_node_drained(
            Swarm(world.targets("a", "b", "c"), swarm.id, world), world.target("d"), fails, **TIMEOUTS
        )
    assert world.node_of(world["d"]).spec["Availability"] == "active"


def test_the_action_error_is_reported_even_if_the_node_does_not_return(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    node = world.node_of(world["d"])

    def fails() -> None:
        world["d"].online = False
        raise RuntimeError("start failed: not enough memory")

    with pytest.raises(RuntimeError, match="not enough memory"):
        maintenance.with_node_drained(
            Swarm(world.targets("a", "b", "c"), swarm.id, world), world.target("d"), fails, **TIMEOUTS
        )
    assert node.spec["Availability"] == "drain"


def test_a_node_that_does_not_return_is_reported_and_stays_drained(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    node = world.node_of(world["d"])
    with golden.raises(SwarmError, "d", "10.0.0.4"):
        maintenance.with_node_drained(
            Swarm(world.targets("a", "b", "c"), swarm.id, world),
            world.target("d"),
            lambda: setattr(world["d"], "online", False),
            **TIMEOUTS,
        )
    assert node.spec["Availability"] == "drain"


def test_the_error_for_a_node_that_does_not_return_includes_its_engine_state(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    with pytest.raises(SwarmError, match="inactive"):
        maintenance.with_node_drained(
            Swarm(world.targets("a"), swarm.id, world),
            world.target("d"),
            lambda: world.engine(world.target("d")).swarm_leave(force=True),
            **TIMEOUTS,
        )


def test_a_drain_timeout_prevents_the_action(world: World) -> None:
    world.build(["a"], ["d"])
    world.node_of(world["d"]).tasks = [{"ID": "t", "ServiceID": "db", "Status": {"State": "running"}}]
    log: list[str] = []
    with pytest.raises(DrainTimeout, match="db"):
        maintenance.restart_engine(
            world.target("d"), world.targets("a"), lambda: restart(world, "d", log), access=world, **TIMEOUTS
        )
    assert not log
    assert world.node_of(world["d"]).spec["Availability"] == "active", "nothing was done to it"


INTERRUPTIONS = [
    NoManager("asking", cause="no leader"),
    EngineError(500, "rpc error: code = Internal"),
    Unreachable("asking", cause="no answer"),
    KeyboardInterrupt(),
]


@pytest.mark.parametrize("error", INTERRUPTIONS, ids=lambda error: type(error).__name__)
@pytest.mark.parametrize("name", ["c", "d"])
def test_an_interrupted_drain_restores_the_availability(world: World, error: BaseException, name: str) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    node = world.node_of(world[name])
    maintained: list[str] = []

    def interrupt(node_name: str, call: str) -> None:
        if call == "tasks" and node.spec["Availability"] == "drain":
            raise error

    world.on_call = interrupt
    with pytest.raises((type(error), NoManager)):
        run_maintenance(world, swarm.id, name, lambda: maintained.append(name))
    world.on_call = lambda node, call: None
    assert (maintained, node.spec["Availability"]) == ([], "active")
    run_maintenance(world, swarm.id, name, lambda: maintained.append(name))
    assert (maintained, node.spec["Availability"]) == ([name], "active")


def test_an_interrupted_action_restores_the_availability(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])

    def interrupted() -> None:
        restart(world, "c", [])
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_maintenance(world, swarm.id, "c", interrupted)
    assert world.node_of(world["c"]).spec["Availability"] == "active" and world["c"].state == "active"


def test_an_interrupted_wait_for_the_node_restores_the_availability(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    node = world.node_of(world["c"])

    def restart_node() -> None:
        restart(world, "c", [])
        world.on_call = interrupt

    def interrupt(node_name: str, call: str) -> None:
        world.on_call = lambda node, call: None
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_maintenance(world, swarm.id, "c", restart_node)
    assert node.spec["Availability"] == "active"


def test_manual_availability_changes_during_maintenance_are_kept(world: World) -> None:
    """Node d is down, so maintenance does not drain it. Node e is drained manually during its maintenance."""
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    down, out = world.node_of(world["d"]), world.node_of(world["e"])
    world["d"].online = False
    world.pass_time(20)

    def powered_on() -> None:
        world["d"].online = True
        down.spec["Availability"] = "pause"

    run_maintenance(world, swarm.id, "d", powered_on)
    assert down.spec["Availability"] == "pause"
    run_maintenance(world, swarm.id, "e", lambda: out.spec["Labels"].update({manual_drain.LABEL: "new fan"}))
    assert (out.spec["Availability"], out.spec["Labels"]) == ("drain", {manual_drain.LABEL: "new fan"})


def test_restarting_an_engine_with_the_identity_of_a_manager_does_not_update_that_manager(world: World) -> None:
    world.build(["a", "b", "c"], ["d"])
    cluster, manager, _ = world["a"].certificate
    world["d"].certificate = (cluster, manager, "worker")
    done: list[str] = []
    maintenance.restart_engine(
        world.target("d"), world.targets("a", "b", "c"), lambda: done.append("restarted"), access=world, **TIMEOUTS
    )
    assert done and not [call for _, call, _ in world.calls if call == "node_update"]
