"""Three managers and two workers, as the commands for services find them."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.state import inventory
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine import lock, managers
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.expected import ExpectedService
from proxmox_swarm.swarm.services.rollout import watch
from proxmox_swarm.swarm.status.report import ExpectedNode
from tests.unit.swarm.fake.world import World


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    world = World(list("abcde"))
    swarm = world.build(list("abc"), list("de"))
    monkeypatch.setattr(lock, "lock_folder", lambda: tmp_path)  # Every fake swarm has the same ID.
    monkeypatch.setattr(managers, "_last", {})
    monkeypatch.setattr(watch, "_watches", {})
    monkeypatch.setattr(inventory, "Swarm", lambda *args: Swarm(*args, world))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    nodes = tuple(
        ExpectedNode(t.node, t.address, "pve", None, "manager" if t.node in "abc" else "worker", "active", {}, t)
        for t in world.targets(*"abcde")
    )
    expected = (ExpectedService("shop_web", "shop"), ExpectedService("shop_gone", "shop"))

    def add(name, on, **template):
        service = world.add_service(swarm, name, on, **template)
        service["Spec"]["Labels"] = {STACK: name.partition("_")[0]}
        for node in swarm.nodes.values():
            for task in node.tasks:
                task["Status"].setdefault("ContainerStatus", {"ContainerID": f"of-{task['ID']}"})
        return service

    deployed = Deployed(swarm.id, nodes, expected, down=("wiki",))
    declared = Declaration(tmp_path, Inventory.of("prod", deployed, CommandError("no settings")))
    return SimpleNamespace(world=world, swarm=swarm, declared=declared, add=add)
