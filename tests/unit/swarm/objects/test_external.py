"""What others have put into the swarm goes by its whole name, and has to be the swarm's."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import NoManager, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects import external
from tests import golden
from tests.unit.swarm.fake.world import World


def test_a_network_of_one_node_and_the_beginning_of_an_id_are_not_what_is_meant(world: World) -> None:
    where = Swarm(world.targets("a", "b", "c"), world.build(["a", "b", "c"]).id, world)
    made = world.engine(world.target("a")).make("configs", {"Name": "motd", "Data": "YQ==", "Labels": {}})
    used = {"networks": {"bridge": ["web"]}, "configs": {"motd": ["web"], made: ["web"]}}
    assert external.missing(where, used) == ["network bridge", f"config {made}"]
    with golden.raises(SwarmError, "bridge", "web", "config"):
        external.require(where, "shop", used)
    external.require(where, "shop", {"configs": {"motd": ["web"]}})
    for manager in "abc":
        world[manager].on = False
    assert external.missing(where, used) is None
    with pytest.raises(NoManager):
        external.require(where, "shop", used)
