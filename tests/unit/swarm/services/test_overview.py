"""The service overview, which is read from one manager even if others are offline."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.overview import Failure, list_overviews
from tests.unit.swarm.fake.world import FakeSwarm, World


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


def test_the_overview_lists_running_tasks_and_the_last_failure_of_each_service(world: World, swarm: FakeSwarm) -> None:
    world["a"].online = False
    world.pass_time(60)
    web = world.add_service(swarm, "lemp_web", {"d": 2, "e": 1}, ContainerSpec={"Image": "web:1@sha256:d1"})
    web["Spec"]["Labels"] = {STACK: "lemp"}
    world.add_service(swarm, "alone", {})
    node = next(node for node in swarm.nodes.values() if node.hostname == "e")
    for time, state, error in (
        ("3", "failed", "non-zero exit (1)"),
        ("1", "rejected", "No such image"),
        ("9", "shutdown", ""),
    ):
        world.add_task(
            web,
            node,
            3,
            DesiredState="shutdown",
            CreatedAt="0",
            Status={"State": state, "Err": error, "Timestamp": time},
        )
    node.tasks[0]["Status"]["Timestamp"] = "000009999.00"
    found, alone = list_overviews(Swarm(world.targets("a", "b"), swarm.id, world))
    assert (found.stack, found.status.progress, found.image) == ("lemp", "3 of 3 running", "web:1@sha256:d1")
    assert (found.since, found.nodes) == ("000009999.00", ("d", "e"))
    assert found.failure == Failure("3", "e", '"non-zero exit (1)"')
    assert (alone.stack, alone.since, alone.nodes, alone.failure) == ("", "", (), None)


def test_the_overview_fails_without_a_manager(world: World, swarm: FakeSwarm) -> None:
    for name in "abc":
        world[name].online = False
    with pytest.raises(NoManager):
        list_overviews(Swarm(world.targets("a", "b"), swarm.id, world))
