"""The new digest of a tag that was pushed again is rolled out and rolled back like any service update."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import AUTO_UPDATE, STACK
from proxmox_swarm.swarm.services.image_update import look_up, roll_out
from proxmox_swarm.swarm.services.of_stack import StackService, services_of
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

TAG = "registry:5000/app:stable"


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


@pytest.fixture
def service(world: World, swarm: FakeSwarm) -> dict[str, Any]:
    created = world.add_service(swarm, "lemp_web", {"d": 2, "e": 1}, ContainerSpec={"Image": f"{TAG}@sha256:d1"})
    world.digests = {TAG: "d2"}
    return created


def test_the_services_of_a_stack_are_found_by_its_label(world: World, swarm: FakeSwarm) -> None:
    auto = {STACK: "lemp", AUTO_UPDATE: "true"}
    world.add_service(swarm, "lemp_web", {"d": 1})["Spec"]["Labels"] = auto
    once = world.add_service(swarm, "lemp_migrate", {})["Spec"]
    once.update(Labels={STACK: "lemp"}, Mode={"ReplicatedJob": {}})
    world.add_service(swarm, "lemp_other", {"d": 1})
    assert services_of(Swarm(world.targets("a", "b"), swarm.id, world), "lemp") == [
        StackService("lemp_migrate", "web", is_job=True),
        StackService("lemp_web", "web", auto_update=True),
    ]


def test_every_task_gets_the_current_digest_of_the_tag(world: World, swarm: FakeSwarm, service: dict[str, Any]) -> None:
    before = service["Spec"]
    found = look_up(Swarm(world.targets("a", "b"), swarm.id, world), TAG, auth="login")
    assert found.image == f"{TAG}@sha256:d2"
    status = roll_out(Swarm(world.targets("a", "b"), swarm.id, world), "lemp_web", found, timeout=60, auth="login")
    golden.check(status.progress, "3 of 3")
    tasks = [task for node in swarm.nodes.values() for task in node.tasks if task["DesiredState"] == "running"]
    assert {task["Spec"]["ContainerSpec"]["Image"] for task in tasks} == {found.image}
    assert service["PreviousSpec"] == before, "a rollback needs this version"
    assert ("distribution", (TAG, "login")) in [(name, detail) for _, name, detail in world.calls]
    assert swarm.objects["logins"] == {service["ID"]: "login"}


@pytest.mark.parametrize("action", ["rollback", None])
def test_an_image_that_crashes_is_an_error_and_is_rolled_back(
    world: World, swarm: FakeSwarm, service: dict[str, Any], action: str | None
) -> None:
    world.images = {TAG: f"crashes until {world.now + 0.9}"}
    service["Spec"]["UpdateConfig"] = {"FailureAction": action}
    found = look_up(Swarm(world.targets("a"), swarm.id, world), TAG)
    with golden.raises(ServiceNotConverged, "lemp_web"):
        roll_out(Swarm(world.targets("a"), swarm.id, world), "lemp_web", found, timeout=60, roll_back=not action)
    assert service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == f"{TAG}@sha256:d1"


def test_a_registry_that_refuses_is_an_error(world: World, swarm: FakeSwarm) -> None:
    world.images = {TAG: "missing"}
    with pytest.raises(EngineError, match="denied"):
        look_up(Swarm(world.targets("a"), swarm.id, world), TAG)
