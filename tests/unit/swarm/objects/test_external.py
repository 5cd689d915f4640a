"""External objects must match by full name and have swarm scope."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import NoManager, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects import external
from tests import golden
from tests.unit.swarm.fake.world import World


def test_a_local_network_or_an_object_id_does_not_match_an_external_name(world: World) -> None:
    swarm = Swarm(world.targets("a", "b", "c"), world.build(["a", "b", "c"]).id, world)
    config_id = world.engine(world.target("a")).make("configs", {"Name": "motd", "Data": "YQ==", "Labels": {}})
    used = {"networks": {"bridge": ["web"]}, "configs": {"motd": ["web"], config_id: ["web"]}}
    assert external.missing(swarm, used) == ["network bridge", f"config {config_id}"]
    with golden.raises(SwarmError, "bridge", "web", "config"):
        external.require(swarm, "shop", used)
    external.require(swarm, "shop", {"configs": {"motd": ["web"]}})
    for manager in "abc":
        world[manager].online = False
    assert external.missing(swarm, used) is None
    with pytest.raises(NoManager):
        external.require(swarm, "shop", used)
