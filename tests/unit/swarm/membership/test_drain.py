"""A drain ends when its services are healthy on other nodes, so that the next node can be drained safely."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import DrainTimeout, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.membership.drain import drain, prepare
from proxmox_swarm.swarm.services import extra_task, interruption
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

NAMES = ("a", "d", "e", "f")


@pytest.fixture
def world() -> World:
    return World(NAMES)


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a"], ["d", "e", "f"])


def service(world: World, swarm: FakeSwarm, *on: str) -> dict[str, Any]:
    """Add a service with one task on each given node. A drain stops these tasks."""
    created = world.add_service(swarm, "web", dict.fromkeys(on, 1))
    for name in on:
        for task in world.node_of(world[name]).tasks:  # type: ignore[union-attr]
            task["ends"] = True
    return created


def add_task_later(
    world: World, created: dict[str, Any], seconds: float, on: str | None, slot: int, **change: Any
) -> None:
    """Create a replacement task after a delay."""
    node = world.node_of(world[on]) if on else None
    world.events.append((world.now + seconds, lambda: world.add_task(created, node, slot, **change)))


def timed_drain(world: World, swarm: FakeSwarm, name: str, timeout: float = 60) -> float:
    """Drain a node and return the elapsed seconds."""
    start_time, engine = world.now, world.engine(world.target("a"))
    node = world.node_of(world[name])
    assert node is not None
    drain(world, engine, engine.node(node.id), name, swarm.id, timeout)
    assert node.spec["Availability"] == "drain"
    return world.now - start_time


def test_a_drain_waits_until_the_service_is_healthy_on_other_nodes(world: World, swarm: FakeSwarm) -> None:
    created = service(world, swarm, "d", "e")
    add_task_later(world, created, 7, "f", 1)
    assert 7 <= timed_drain(world, swarm, "d") < 8


def test_a_drain_does_not_wait_for_an_unschedulable_task(world: World, swarm: FakeSwarm) -> None:
    created = service(world, swarm, "d")
    no_node = {"State": "pending", "Err": "no suitable node (scheduling constraints not satisfied on 3 nodes)"}
    add_task_later(world, created, 0.1, None, 1, Status=no_node)
    assert timed_drain(world, swarm, "d") < 5


def test_a_drain_does_not_wait_for_an_already_unhealthy_service(world: World, swarm: FakeSwarm) -> None:
    service(world, swarm, "d", "e")
    world.node_of(world["e"]).tasks[0]["Status"] = {"State": "failed", "Err": "no such image"}  # type: ignore[union-attr]
    assert timed_drain(world, swarm, "d") < 5


def test_a_drain_timeout_reports_why_the_replacement_task_failed(world: World, swarm: FakeSwarm) -> None:
    created = service(world, swarm, "d", "e")
    add_task_later(world, created, 1, "f", 1, Status={"State": "rejected", "Err": "No such image: web"})
    with pytest.raises(DrainTimeout) as failed:
        timed_drain(world, swarm, "d")
    assert failed.value.target == "d"
    golden.check(failed.value.cause, "web", "1 of 2", "rejected", "f", "No such image: web")


def test_concurrent_drains_do_not_stop_both_tasks_of_a_service(world: World, swarm: FakeSwarm) -> None:
    """Workers are processed in parallel. The second drain starts when the first worker's tasks run elsewhere."""
    created = service(world, swarm, "d", "e")
    running_counts: list[int] = []

    def count() -> None:
        tasks = [t for n in swarm.nodes.values() for t in n.tasks if t["Status"]["State"] == "running"]
        running_counts.append(len(tasks))
        # After 3 s, the swarm recreates missing tasks on an active node.
        lost = {1, 2} - {t["Slot"] for t in tasks}
        eligible = [n for n in swarm.nodes.values() if n.spec["Availability"] == "active" and n.hostname == "f"]
        for slot in lost:
            if slot not in waiting:
                waiting[slot] = world.now + 3
            elif world.now >= waiting[slot]:
                del waiting[slot]
                world.add_task(created, eligible[0], slot)
        world.events.append((world.now + 0.1, count))

    waiting: dict[int, float] = {}
    world.events.append((world.now, count))
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(lambda name: timed_drain(world, swarm, name), "de"))
    assert min(running_counts) == 1


def starting_task(world: World, swarm: FakeSwarm, on: str, **change: Any) -> dict[str, Any]:
    """Create a service on the node, and return its only task, which is still starting."""
    created = world.add_service(swarm, f"etcd-{on}", {on: 1})
    task: dict[str, Any] = world.node_of(world[on]).tasks[-1]  # type: ignore[union-attr]
    assert task["ServiceID"] == created["ID"]
    task.update({"Status": {"State": "preparing"}, **change})
    return task


def test_a_drain_first_waits_for_tasks_that_are_starting_on_other_nodes(world: World, swarm: FakeSwarm) -> None:
    """Example: a database has three pinned members. The first one's node has returned and is pulling the image."""
    task, node = starting_task(world, swarm, "e"), world.node_of(world["d"])
    world.events.append((world.now + 20, lambda: task.update(Status={"State": "running"})))
    seen: list[str] = []
    world.events.append((world.now + 19, lambda: seen.append(node.spec["Availability"])))  # type: ignore[union-attr]
    assert 20 <= timed_drain(world, swarm, "d") < 22
    assert seen == ["active"]


def test_a_drain_waits_for_a_pending_task_whose_node_has_just_returned(world: World, swarm: FakeSwarm) -> None:
    no_node = {"State": "pending", "Err": "no suitable node (scheduling constraints not satisfied on 3 nodes)"}
    task = starting_task(world, swarm, "e", Status=no_node)
    world.events.append((world.now + 1, lambda: task.update(Status={"State": "preparing"})))
    world.events.append((world.now + 9, lambda: task.update(Status={"State": "running"})))
    assert 9 <= timed_drain(world, swarm, "d") < 11


@pytest.mark.parametrize(
    ("change", "former"),
    [
        ({}, ["failed", "failed", "complete"]),
        ({}, ["rejected"]),  # the swarm keeps one former task
        ({"Status": {"State": "ready"}, "DesiredState": "ready"}, ["complete"]),  # once a day
        ({"Status": {"State": "new"}, "NodeID": ""}, []),  # a network without addresses
    ],
)
def test_a_task_that_may_never_start_does_not_block_a_drain(
    world: World, swarm: FakeSwarm, change: dict[str, Any], former: list[str]
) -> None:
    starting_task(world, swarm, "d", ends=True)  # on the drained node, so it moves
    newest = starting_task(world, swarm, "e", CreatedAt="9", **change)
    created = swarm.services[newest["ServiceID"]]
    for age, state in enumerate(former):
        ended = {"Status": {"State": state}, "DesiredState": "shutdown", "CreatedAt": str(8 - age)}
        world.add_task(created, world.node_of(world["e"]), 1, **ended)
    assert timed_drain(world, swarm, "d") < 5


def test_a_task_that_never_starts_is_reported_and_the_node_stays_active(world: World, swarm: FakeSwarm) -> None:
    starting_task(world, swarm, "e")
    with pytest.raises(DrainTimeout) as failed:
        timed_drain(world, swarm, "d")
    assert failed.value.target == "d"
    golden.check(failed.value.hint)
    golden.check(failed.value.cause, "etcd-e", "0 of 1", "1 preparing")
    assert world.node_of(world["d"]).spec["Availability"] == "active"  # type: ignore[union-attr]


def test_a_task_that_does_not_end_is_reported_by_the_name_of_its_service(world: World, swarm: FakeSwarm) -> None:
    created = world.add_service(swarm, "shop_db", {"d": 1})
    with pytest.raises(DrainTimeout) as failed:
        timed_drain(world, swarm, "d")
    assert "shop_db" in failed.value.cause
    assert created["ID"] not in failed.value.cause


def test_a_drain_is_undone_if_a_service_does_not_recover(world, swarm):
    service(world, swarm, "d")
    with pytest.raises(DrainTimeout, match="undone"):
        timed_drain(world, swarm, "d")
    assert world.node_of(world["d"]).spec["Availability"] == "active"


@pytest.mark.parametrize(
    ("replicas", "order", "container", "reason"),
    [
        (1, "start-first", {}, ""),
        (2, "stop-first", {}, ""),
        (1, "start-first", {"Mounts": [{"Source": "/srv", "Target": "/a", "ReadOnly": True}]}, ""),
        (1, "stop-first", {}, "stop-first"),
        (1, "start-first", {"Mounts": [{"Source": "/mnt/nfs", "Target": "/a"}]}, "its data"),
        (2, "start-first", {"Hostname": "db-{{.Task.Slot}}"}, "slot"),
    ],
)
def test_a_service_gets_an_extra_task_or_the_plan_gives_the_reason(world, swarm, replicas, order, container, reason):
    created = world.add_service(swarm, "web", {"d": replicas}, ContainerSpec={"Image": "web", **container})
    created["Spec"]["UpdateConfig"] = {"Order": order}
    engine = world.engine(world.target("a"))
    snapshot, node = Snapshot.read(engine), engine.node(world.node_of(world["d"]).id)
    reasons = interruption.on(snapshot, node)
    assert reason in reasons.get("web", "")
    assert (len(reasons), len(extra_task.needed(snapshot, node.id))) == ((1, 0) if reason else (0, 1))


@pytest.mark.parametrize("state", ["running", "shutdown"], ids=["first attempt", "after a failed drain"])
def test_the_node_with_the_last_copy_of_an_image_is_not_drained(world, swarm, state):
    image, node = "shop@sha256:1", world.node_of(world["d"])
    world.add_service(swarm, "web", {"d": 1}, ContainerSpec={"Image": image})
    node.tasks[0]["Status"].update(State=state, ContainerStatus={"ContainerID": "c"})
    world.refusals = {image: (404, "manifest unknown")}
    handle, engine = Swarm([*map(world.target, NAMES)], swarm.id, world), world.engine(world.target("a"))
    with pytest.raises(SwarmError, match=r"web .*manifest unknown"):
        prepare(handle, engine, engine.node(node.id), world.target("d"))
    world.local_images = {"e": [image]}
    prepare(handle, engine, engine.node(node.id), world.target("d"))
