"""Uneven services are restarted once; even ones, and those that would lose data, are skipped."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.services import rebalance
from proxmox_swarm.swarm.services.rebalance import Outcome, Plan
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


def planned(world: World, swarm: FakeSwarm, *names: str) -> dict[str, Plan]:
    return {
        plan.name: plan
        for plan in rebalance.plan(Swarm(world.targets("a", "b"), swarm.id, world), names, world.targets(*"abcde"))
    }


def rebalanced(world: World, swarm: FakeSwarm, plan: Plan, timeout: float = 60) -> Outcome:
    return rebalance.even_out(Swarm(world.targets("a", "b"), swarm.id, world), plan, timeout=timeout)


def updates(world: World) -> list[Any]:
    return [detail for _, name, detail in world.calls if name == "service_update"]


def test_an_uneven_service_is_restarted_once_and_moved_tasks_are_counted(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 3, "e": 2})
    plan = planned(world, swarm)["web"]
    assert (plan.skip_reason, plan.tasks) == ("", 5)
    golden.check(plan.policy, "1", "stop-first")
    assert plan.spread == {"a": 0, "b": 0, "c": 0, "d": 3, "e": 2}
    done = rebalanced(world, swarm, plan)
    assert done.even
    assert done.after == dict.fromkeys("abcde", 1)
    assert done.moved == 4  # one task is scheduled on e again
    ((_, spec),) = updates(world)
    assert spec["TaskTemplate"]["ForceUpdate"] == 1
    assert planned(world, swarm)["web"].skip_reason == "even"


def test_a_version_conflict_is_retried_and_the_update_is_forced_once(world: World, swarm: FakeSwarm) -> None:
    service = world.add_service(swarm, "web", {"d": 3})
    plan = planned(world, swarm)["web"]
    world.sequence_errors = 3
    assert rebalanced(world, swarm, plan).even
    assert len(updates(world)) == 4
    assert swarm.services[service["ID"]]["Spec"]["TaskTemplate"]["ForceUpdate"] == 1


def test_a_service_that_became_even_since_the_plan_is_skipped(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 3})
    plan = planned(world, swarm)["web"]
    rebalanced(world, swarm, plan)
    world.calls.clear()
    assert rebalanced(world, swarm, plan).moved == 0
    assert updates(world) == []


def test_each_skipped_service_has_a_reason(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "even", {"d": 1, "e": 1})
    world.add_service(swarm, "pinned", {"d": 3}, Placement={"Constraints": ["node.hostname==d"]})
    volume = {"Type": "volume", "Source": "data"}
    world.add_service(swarm, "db", {"d": 2}, ContainerSpec={"Mounts": [volume]})
    shared = {**volume, "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}}
    world.add_service(swarm, "files", {"d": 2}, ContainerSpec={"Mounts": [shared]})
    short = world.add_service(swarm, "short", {"d": 2})
    short["Spec"]["Mode"]["Replicated"]["Replicas"] = 3
    world.add_service(swarm, "busy", {"d": 2})["UpdateStatus"] = {"State": "updating"}
    for name, mode in (("agent", "Global"), ("once", "ReplicatedJob"), ("sweep", "GlobalJob")):
        world.add_service(swarm, name, {})["Spec"]["Mode"] = {mode: {}}
    found = {name: plan.skip_reason for name, plan in planned(world, swarm).items()}
    golden.check(found.pop("db"), "volume data", "--service db")
    assert found.pop("files") == ""
    assert {name for name, why in found.items() if why} == {"agent", "busy", "even", "once", "pinned", "short", "sweep"}
    golden.check(found.pop("pinned"), "d")
    golden.check(found.pop("short"), "2 of 3")
    golden.check(found)
    assert planned(world, swarm, "db")["db"].skip_reason == ""
    assert updates(world) == []


def test_a_task_that_was_never_assigned_takes_no_room(world: World, swarm: FakeSwarm) -> None:
    def reserving(cpus: int) -> dict:
        return {"Resources": {"Reservations": {"NanoCPUs": cpus * 10**9}}}

    world.add_service(swarm, "web", {"d": 3, "e": 2})["Spec"]["TaskTemplate"] |= reserving(1)
    for name in "abc":
        pending = {"ID": f"big.{name}", "ServiceID": "big", "Spec": reserving(999), "Status": {"State": "pending"}}
        world.node_of(world[name]).tasks.append(pending)
    engine = world.engine(world.target("a"))
    nodes = engine.nodes()
    for node in nodes:
        node.raw["Description"]["Resources"] = {"NanoCPUs": 4 * 10**9}
    snapshot = Snapshot(engine.services(), engine.tasks({}), nodes)
    assert [plan.name for plan in rebalance.uneven(snapshot, world.targets(*"abcde"), world)] == ["web"]


def test_a_drained_node_gets_no_tasks(world: World, swarm: FakeSwarm) -> None:
    for name in "abce":
        node = world.node_of(world[name])
        assert node is not None
        node.spec["Availability"] = "drain"
    world.add_service(swarm, "web", {"d": 3})
    golden.check(planned(world, swarm)["web"].skip_reason, "d")


@pytest.mark.parametrize("state", ["paused", "rollback_completed"])
def test_a_failed_update_is_an_error_with_its_reason(world: World, swarm: FakeSwarm, state: str) -> None:
    world.add_service(swarm, "web", {"d": 3})
    world.update_ends = state
    with golden.raises(SwarmError, "web", "update paused due to failure"):
        rebalanced(world, swarm, planned(world, swarm)["web"])


def test_an_update_that_does_not_end_is_an_error_at_the_deadline(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 3})
    start_time = world.now
    with golden.raises(SwarmError, "web", "3 s", "updating"):
        rebalanced(world, swarm, planned(world, swarm)["web"], timeout=3)
    assert world.now - start_time < 6


def test_a_task_that_no_node_can_run_ends_the_wait_early(
    world: World, swarm: FakeSwarm, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = world.add_service(swarm, "web", {"d": 3})

    def blocked_update(_engine: object, _id: str, deadline: object, _report: object) -> object:
        service["Spec"]["TaskTemplate"]["ForceUpdate"] = 1
        service["UpdateStatus"] = {"State": "updating"}
        world.add_task(service, None, 1, Status={"State": "pending", "Err": "no suitable node"})
        return deadline

    monkeypatch.setattr(rebalance, "force_update", blocked_update)
    start_time = world.now
    with pytest.raises(SwarmError, match=r"rebalancing service web: .*no suitable node"):
        rebalanced(world, swarm, planned(world, swarm)["web"], timeout=600)
    assert world.now - start_time < 60


def test_rebalance_continues_through_another_manager_after_a_failure(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 3})
    plan = planned(world, swarm)["web"]
    world.events.append((world.now + 2, lambda: setattr(world["a"], "online", False)))
    assert rebalanced(world, swarm, plan).moved > 0
    assert not world["a"].online


def test_an_unknown_service_name_is_refused(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 1})
    with golden.raises(SwarmError, "wbe", "web"):
        planned(world, swarm, "wbe")
