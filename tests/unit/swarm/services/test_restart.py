"""A service restart replaces each task once, waits for convergence, and has the same errors as a deployment."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.services.restart import restart
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


def test_restart_replaces_every_task_once_and_waits_for_convergence(world: World, swarm: FakeSwarm) -> None:
    service = world.add_service(swarm, "web", {"d": 2, "e": 1})
    before = {task["ID"] for node in swarm.nodes.values() for task in node.tasks}
    status = restart(Swarm(world.targets("a", "b"), swarm.id, world), "web", timeout=60)
    golden.check(status.progress, "3 of 3")
    running = {t["ID"] for node in swarm.nodes.values() for t in node.tasks if t["DesiredState"] == "running"}
    assert len(running) == 3 and not running & before
    assert service["Spec"]["TaskTemplate"]["ForceUpdate"] == 1
    assert [name for _, name, _ in world.calls].count("service_update") == 1


def test_a_service_that_fails_to_converge_is_an_error(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 2})
    world.update_ends = "paused"
    with pytest.raises(ServiceNotConverged, match="web"):
        restart(Swarm(world.targets("a", "b"), swarm.id, world), "web", timeout=60)
    with golden.raises(SwarmError, "gone"):
        restart(Swarm(world.targets("a", "b"), swarm.id, world), "gone", timeout=60)
