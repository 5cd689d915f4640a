"""The records of homes, and their labels on the nodes."""

import itertools

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.services import own_volumes


@pytest.mark.parametrize(("old", "new"), list(itertools.permutations("abc", 2)))
def test_two_nodes_are_never_a_home_at_the_same_time(world, monkeypatch, old, new):
    """A service could otherwise start on both, also if the command is killed between the two labels."""
    world.build(["a"], ["b", "c"])
    engine, hosts, deadline = world.engine(world.target("a")), world.targets(*"abc"), Deadline.after(60, world.clock)
    home, update, labeled = Home("data", old), engine.node_update, []
    homes.write(engine, [home], hosts, deadline)

    def recording(*args):
        update(*args)
        labeled.append([node.hostname for node in engine.nodes() if home.label in node.labels])

    monkeypatch.setattr(engine, "node_update", recording)
    homes.write(engine, [home.arrived(new)], hosts, deadline)
    assert labeled == [[], [new]]
    assert homes.read(engine, deadline) == [Home("data", new, copies=(old,))]


def test_a_removed_stack_keeps_the_homes_of_the_volumes_that_still_exist(world):
    """Without its home, a volume on a node that was offline would be hidden by an empty one when the stack returns."""
    swarm = Swarm(world.targets("a"), world.build(["a"], ["b", "c"]).id, world)
    engine, hosts, deadline = world.engine(world.target("a")), world.targets(*"abc"), Deadline.after(600, world.clock)
    kept = [Home("foreign", "b"), Home("offline", "c"), Home("shared", "b")]
    homes.write(engine, [Home("deleted", "b"), *kept], hosts, deadline)
    world["c"].online = False
    own_volumes.remove(swarm, dict.fromkeys(["deleted", "offline", "shared"], "shop"), ["shared"], hosts)
    assert homes.read(engine, deadline) == kept
